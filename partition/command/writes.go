package command

import "github.com/kvd-db/kvd/kv"

// Value is the result of evaluating a write.
type Value struct {
	Bytes   []byte
	Sum     int64 // result of a WriteAdd
	AddLock bool  // Bytes is an encoded Addition, and the sum is not known yet
}

func Written(writes []kv.Write, values []Value, i int) (v []byte, tombstone bool) {
	w := &writes[i]
	if w.Kind == kv.WriteAdd {
		return values[i].Bytes, false
	}
	return w.Value, w.Kind == kv.WriteDelete
}

// AppendWrites encodes evaluated writes as versions, or as exclusive locks if locks is true.
func AppendWrites(dst []byte, writes []kv.Write, values []Value, locks bool) []byte {
	for i := range writes {
		v, tombstone := Written(writes, values, i)
		if writes[i].Kind == kv.WriteAdd && values[i].AddLock {
			dst = appendAddLock(dst, writes[i].Key, v)
		} else if locks {
			dst = appendExclusive(dst, writes[i].Key, v, tombstone)
		} else {
			dst = appendVersion(dst, writes[i].Key, v, tombstone)
		}
	}
	return dst
}
