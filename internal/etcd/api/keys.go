package api

import (
	"github.com/kvd-db/kvd/kv"
)

// space converts etcd's keys to full keys, which start with the keyspace prefix.
type space struct {
	keyspace kv.KeyspaceID
	end      kv.Key // the exclusive upper bound of the keyspace
}

func newSpace(id kv.KeyspaceID) space {
	return space{keyspace: id, end: kv.Keyspace{ID: id, Scheme: kv.SchemeRevisioned}.Span().End}
}

// keys converts an etcd key range. An empty end means a single key, and an end of one zero byte
// means all keys from key onward.
func (s space) keys(key, end []byte) kv.Keys {
	switch {
	case len(end) == 0 && len(key) > kv.KeyBytesMax: // too long to exist, so return an empty range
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

// bound converts the start or end of a range. A bound that exceeds the maximum key length is
// rounded up to the next valid key, which is equivalent because no key lies between the two.
func (s space) bound(key []byte) kv.Key {
	if len(key) <= kv.KeyBytesMax {
		return s.full(key)
	}
	return kv.PrefixEnd(s.full(key[:kv.KeyBytesMax]))
}

// user strips the keyspace prefix from a full key. The result aliases full.
func user(full kv.Key) []byte { return full[kv.KeyspacePrefixBytes:] }
