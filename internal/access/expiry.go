package access

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
)

// Grants do not apply to the expiry index. An entry is an instruction to delete a key, so a caller
// may add an entry if it may write that key. An entry's key contains the random ID of its
// transaction, so only the original writer can address the entry to replace or delete it.

// entryKeyBytes is the length of an entry's full key.
var entryKeyBytes = func() int {
	key, _ := new(kv.Expiry).Encode()
	return kv.KeyspacePrefixBytes + len(key)
}()

func (r *Rights) inExpiryIndex(k kv.Key) bool {
	return r.table != nil && r.table.expiry != 0 && k.Keyspace() == r.table.expiry
}

// entry authorizes a write to the expiry index.
func (r *Rights) entry(w *kv.Write) *kv.Error {
	// A condition would reveal whether an entry exists, or its value. A deletion has no value that
	// names a key to check, so knowing the entry's random key is what authorizes it.
	if w.Expect.Kind == kv.ExpectNothing && len(w.Key) == entryKeyBytes && !reserved(w.Key) {
		if w.Kind == kv.WriteDelete && r.writer {
			return nil
		}
		if e, ok := decodeCanonicalEntry(w); ok {
			if err := r.Key(kv.VerbWrite, e.Key); err != nil || r.removable(e.Key) {
				return err
			}
		}
	}
	return r.refuseIn(r.table.expiry, kv.VerbWrite, "this entry", "this keyspace is written only by the client library, for keys with a TTL or a lease")
}

// reserved reports whether the key of an entry is one that only nodes write.
func reserved(k kv.Key) bool {
	entry := k[kv.KeyspacePrefixBytes:]
	return bytes.Compare(entry, kv.ExpiryDue(entry[0], kv.ExpiryDueReserved)) >= 0
}

// decodeCanonicalEntry decodes an entry and reports whether it is exactly as the client would write
// it. A malformed entry could make the sweeper fail repeatedly, so that other users' keys would
// never expire.
func decodeCanonicalEntry(w *kv.Write) (kv.Expiry, bool) {
	given := w.Key[kv.KeyspacePrefixBytes:]
	e, err := kv.DecodeExpiry(given, w.Value, 0)
	if err != nil || w.Kind != kv.WritePut || e.Shard >= kv.ExpiryShards ||
		e.Lease != 0 && (e.TTL != 0 || e.Version != 0) {
		return e, false
	}
	key, _ := e.Encode()
	// The sweeper moves an entry to its End.
	return e, bytes.Equal(key, given) && e.End() >= e.Version && e.End() < kv.ExpiryDueReserved/2
}

// removable reports whether a partition would accept the sweeper's deletion of k.
func (r *Rights) removable(k kv.Key) bool {
	ks := r.keyspace(k.Keyspace())
	user := ks.UserKey(k)
	return ks.Scheme != kv.SchemeRevisioned && len(user) > 0 && len(user) <= kv.KeyBytesMax &&
		bytes.Equal(k, ks.FullKey(user))
}

// Entry returns a row of the expiry index with its transaction ID removed. It returns false if the
// entry refers to a key that the caller may not read.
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
