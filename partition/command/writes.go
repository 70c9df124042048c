package command

import "github.com/kvd-db/kvd/kv"

// Value is the result of evaluating a write.
type Value struct {
	Bytes   []byte
	Life    kv.Lifetime
	Sum     int64 // result of a WriteAdd
	AddLock bool  // Bytes is an encoded Addition, and the sum is not known yet
}

// Written returns the version that write i produces. values may be nil if no write is derived.
func Written(writes []kv.Write, values []Value, i int) Version {
	w := &writes[i]
	if w.Derived() {
		return Version{Key: w.Key, Value: values[i].Bytes, Life: values[i].Life}
	}
	return Version{Key: w.Key, Value: w.Value, Life: w.Life.Lifetime, Tombstone: w.Kind == kv.WriteDelete}
}

// AppendWrites encodes evaluated writes as versions, or as exclusive locks if locks is true.
func AppendWrites(dst []byte, writes []kv.Write, values []Value, locks bool) []byte {
	for i := range writes {
		v := Written(writes, values, i)
		if writes[i].Kind == kv.WriteAdd && values[i].AddLock {
			dst = appendAddLock(dst, v.Key, v.Value)
		} else if locks {
			dst = appendExclusive(dst, &v)
		} else {
			dst = v.append(dst)
		}
	}
	return dst
}
