package etcdapi

import (
	"github.com/kvd-db/kvd/kv"
)

// space turns etcd's keys into full keys of a keyspace, and back.
type space struct {
	keyspace kv.KeyspaceID
	end      kv.Key // after all keys of the keyspace
}

func newSpace(id kv.KeyspaceID) space {
	return space{keyspace: id, end: kv.Keyspace{ID: id, Scheme: kv.SchemeRevisioned}.Span().End}
}

// keys are those that a request names: without an end one key, with an end of one zero byte all from the key on.
func (s space) keys(key, end []byte) kv.Keys {
	switch {
	case len(end) == 0 && len(key) > kv.KeyBytesMax: // there is no such key
		k := s.bound(key)
		return kv.Keys{Key: k, End: k}
	case len(end) == 0:
		return kv.Keys{Key: s.full(key)}
	case len(end) == 1 && end[0] == 0:
		return kv.Keys{Key: s.bound(key), End: s.end}
	}
	return kv.Keys{Key: s.bound(key), End: s.bound(end)}
}

func (s space) full(key []byte) kv.Key { return kv.MakeKey(s.keyspace, key) }

// bound is where a range begins or ends. One that is longer than keys may be becomes the next one that is not:
// between the two there are no keys.
func (s space) bound(key []byte) kv.Key {
	if len(key) <= kv.KeyBytesMax {
		return s.full(key)
	}
	return kv.PrefixEnd(s.full(key[:kv.KeyBytesMax]))
}

// user is a full key as clients know it. It shares the memory.
func user(full kv.Key) []byte { return full[kv.KeyspacePrefixBytes:] }
