package kv

import (
	"encoding/binary"
	"math"
	"time"
)

// LostWrite is a write of a transaction whose outcome was lost, because a keyspace that the
// transaction involved was dropped without waiting for it. The cluster keeps the record until an
// administrator dismisses it.
type LostWrite struct {
	Seq     uint64 // assigned when the record is saved; starts at 1 and is never reused
	ID      TxID
	AsOf    Timestamp  // approximate time at which the commit began
	Dropped KeyspaceID // the dropped keyspace that stored the outcome
	Key     Key
	// Kind is the operation of a write that was not applied, although its transaction
	// may have committed. It is 0 for a transaction that was applied in all remaining keyspaces,
	// although it may have aborted; Key is then its first write.
	Kind  WriteKind
	Value []byte // for WriteAdd, the delta as a decimal integer
}

// LostWritesPageBytes is the size at which a page of lost writes ends. The last write of a page may
// exceed it.
const LostWritesPageBytes = 1 << 20

// Bytes returns the size that counts toward the page size and the limits for lost writes. It
// includes the fixed fields.
func (w *LostWrite) Bytes() int { return 128 + len(w.Key) + len(w.Value) }

// AppendLostWrite appends the encoding of a lost write without its Seq:
//
//	[id, 16 bytes][as-of][dropped keyspace][key][kind byte][value]
func AppendLostWrite(b []byte, w *LostWrite) []byte {
	b = binary.AppendUvarint(append(b, w.ID[:]...), uint64(w.AsOf))
	b = AppendBytes(binary.AppendUvarint(b, uint64(w.Dropped)), w.Key)
	return AppendBytes(append(b, byte(w.Kind)), w.Value)
}

// LostWrite decodes a value written by AppendLostWrite.
func (d *Decoder) LostWrite() (w LostWrite) {
	copy(w.ID[:], d.in.Take(len(w.ID)))
	w.AsOf = Timestamp(d.Uvarint(maxUint64))
	w.Dropped = KeyspaceID(d.Uvarint(math.MaxUint32))
	w.Key = d.Bytes(KeyspacePrefixBytes + BucketBytes + KeyBytesMax)
	w.Kind = WriteKind(d.Byte())
	w.Value = d.Bytes(ValueBytesMax)
	return w
}

// AppendLostWrites appends a count and the writes.
func AppendLostWrites(b []byte, all []LostWrite) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for i := range all {
		b = AppendLostWrite(b, &all[i])
	}
	return b
}

// LostWrites decodes a list written by AppendLostWrites.
func (d *Decoder) LostWrites() (all []LostWrite) {
	const encodedMin = 21
	for range d.Count(CommitKeysMax, encodedMin) {
		all = append(all, d.LostWrite())
	}
	return all
}

// AppendKeyspaceIDs appends a count and the IDs.
func AppendKeyspaceIDs(b []byte, ids []KeyspaceID) []byte {
	b = binary.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = binary.AppendUvarint(b, uint64(id))
	}
	return b
}

// KeyspaceIDs decodes a list written by AppendKeyspaceIDs.
func (d *Decoder) KeyspaceIDs() (ids []KeyspaceID) {
	for range d.Count(math.MaxInt32, 1) {
		ids = append(ids, KeyspaceID(d.Uvarint(math.MaxUint32)))
	}
	return ids
}

// Unresolved is a partition leader's report to the core about its cross-partition transactions that
// have been unresolved for a second or more.
type Unresolved struct {
	Partition PartitionID
	Count     int
	Age       time.Duration // age of the oldest transaction
	Keyspaces []KeyspaceID  // keyspaces from which the transactions await a response, ascending
	Lost      []LostWrite   // lost writes that the core must save before their transactions are ended
}

// Settlement is the core's response to an Unresolved report that names keyspaces which no longer
// exist.
type Settlement struct {
	Partition PartitionID
	Drained   []KeyspaceID // keyspaces deleted after all their transactions had finished
	Undrained []KeyspaceID // keyspaces whose deletion may have lost transaction outcomes
	Saved     []LostWrite  // writes of Unresolved.Lost that the core has saved or does not need; no values
}
