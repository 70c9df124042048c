package api

import (
	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// The prefix of an append is not in Write.key. A node of release 0.6.0 drops the unknown field of a gRPC
// request, and so refuses the write for its empty key, whatever other fields it has.

func malformedAppend(w *apipb.Write) string {
	switch {
	case len(w.Key) > 0 || w.Expect != nil || w.KeepTtl || w.NoTtl:
		return "append creates a new key, so it takes no key, expect, keep_ttl or no_ttl"
	case len(w.GetAppend().GetPrefix()) == 0:
		return "the prefix of an append must have at least one byte"
	}
	return ""
}

func keyOrPrefix(w *apipb.Write) []byte {
	if a := w.GetAppend(); a != nil {
		return a.Prefix
	}
	return w.Key
}

// appended returns the keys that the request's appends have created, or nil if it has none. They follow
// from the timestamp, so a repeated request gets the same keys without a record of them.
func (t *transaction) appended(at client.Timestamp) *apipb.AppendedKeys {
	var keys []*apipb.Key
	for _, w := range t.request.Writes {
		if a := w.GetAppend(); a != nil {
			keys = append(keys, &apipb.Key{
				Keyspace: new(t.keyspaceOf(w.GetKeyspace())), Key: kv.AppendedKey(a.Prefix, at, uint32(len(keys))),
			})
		}
	}
	if keys == nil {
		return nil
	}
	return &apipb.AppendedKeys{Keys: keys}
}
