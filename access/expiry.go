package access

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
)

// The index of keys that expire has no grants. An entry is an order to delete a key, so whoever may write that key may add it.
// The key of an entry has the random id of its transaction, so only its writer can name it, to replace or delete it.

// entryKeyBytes is the length of an entry's full key.
var entryKeyBytes = func() int {
	key, _ := new(kv.Expiry).Encode()
	return kv.KeyspacePrefixBytes + len(key)
}()

func (r *Rights) inExpiryIndex(k kv.Key) bool {
	return r.table != nil && r.table.expiry != 0 && k.Keyspace() == r.table.expiry
}

// entry checks a write to the index.
func (r *Rights) entry(w *kv.Write) *kv.Error {
	if w.Expect.Kind == kv.ExpectNothing && len(w.Key) == entryKeyBytes {
		if w.Kind == kv.WriteDelete && r.writer {
			return nil
		}
		if e, ok := decodeCanonicalEntry(w); ok {
			if err := r.Key(kv.VerbWrite, e.Key); err != nil || r.removable(e.Key) {
				return err
			}
		}
	}
	return r.refuseIn(r.table.expiry, kv.VerbWrite, "this entry", "only the client writes there, for a key with a TTL or a lease")
}

// wellFormed decodes an entry that is just as a client makes it. With another one the sweeper could fail again and again, and
// others' keys would stay.
func decodeCanonicalEntry(w *kv.Write) (kv.Expiry, bool) {
	given := w.Key[kv.KeyspacePrefixBytes:]
	e, err := kv.DecodeExpiry(given, w.Value, 0)
	if err != nil || w.Kind != kv.WritePut || e.Shard >= kv.ExpiryShards || e.Lease != 0 && (e.TTL != 0 || e.Version != 0) {
		return e, false
	}
	key, _ := e.Encode()
	return e, bytes.Equal(key, given) && e.End() >= e.Version
}

// removable reports whether a partition would take the sweeper's deletion of a key.
func (r *Rights) removable(k kv.Key) bool {
	ks := r.keyspace(k.Keyspace())
	user := ks.UserKey(k)
	return ks.Scheme != kv.SchemeRevisioned && len(user) > 0 && len(user) <= kv.KeyBytesMax && bytes.Equal(k, ks.FullKey(user))
}

// Entry is a row of the index as the caller may see it, without the id of its transaction; false if it is about a key that the
// caller may not read.
func (r *Rights) Entry(row kv.Row) (kv.Row, bool) {
	e, err := kv.DecodeExpiry(row.Key[kv.KeyspacePrefixBytes:], row.Value, row.Version)
	if err != nil || !r.mayKey(kv.VerbRead, e.Key) {
		return kv.Row{}, false
	}
	e.ID = kv.TxID{}
	key, _ := e.Encode()
	row.Key = kv.MakeKey(row.Key.Keyspace(), key)
	return row, true
}
