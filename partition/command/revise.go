package command

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Row is a row without versions that a revise sets, or removes if Value is nil.
type Row struct {
	Key   kv.Key
	Value []byte
}

// What happens to a row.
const (
	rowRemoved byte = 0
	rowSet     byte = 1
)

// RevisionRow is the full key of the row that holds the newest revision of a keyspace (8 bytes, big-endian). Without it the keyspace
// is at revision 1.
func RevisionRow(k kv.KeyspaceID) kv.Key { return kv.MakeKey(k, []byte{'r'}) }

// ObservedRow is the full key of the row that holds the newest timestamp that a leader of the keyspace had observed when it gave
// a revision away (8 bytes, big-endian). It counts for the versions of the command that sets it, and for all later ones.
func ObservedRow(k kv.KeyspaceID) kv.Key { return kv.MakeKey(k, []byte{'o'}) }

// RevisedID is what a version of a revisioned keyspace has in place of a transaction's id: the timestamp of ObservedRow, and its
// position among the changes of the revision, which keep their order by it.
func RevisedID(observed kv.Timestamp, position int) (id kv.TxID) {
	binary.BigEndian.PutUint64(id[:], uint64(observed))
	binary.BigEndian.PutUint64(id[8:], uint64(position))
	return id
}

// ObservedOf is the timestamp in a RevisedID.
func ObservedOf(id kv.TxID) kv.Timestamp { return kv.Timestamp(binary.BigEndian.Uint64(id[:])) }

// PositionOf is the position in a RevisedID.
func PositionOf(id kv.TxID) int { return int(binary.BigEndian.Uint64(id[8:])) }

func (v *Version) len() int {
	if v.Tombstone {
		return 1 + BytesLen(v.Key)
	}
	n := len(v.Head) + len(v.Value)
	return 1 + BytesLen(v.Key) + UvarintLen(uint64(n)) + n
}

func (v *Version) append(dst []byte) []byte {
	if len(v.Head) == 0 || v.Tombstone {
		return appendVersion(dst, v.Key, v.Value, v.Tombstone)
	}
	dst = AppendBytes(append(dst, versionKindPut), v.Key)
	dst = binary.AppendUvarint(dst, uint64(len(v.Head)+len(v.Value)))
	return kv.AppendInSteps(append(dst, v.Head...), v.Value)
}

// ReviseLen is the length of what AppendRevise appends.
func ReviseLen(versions []Version, rows []Row) int {
	n := 1 + 8 + 8 + UvarintLen(uint64(len(versions))) + UvarintLen(uint64(len(rows)))
	for i := range versions {
		n += versions[i].len()
	}
	for i := range rows {
		n += rows[i].len()
	}
	return n
}

// AppendRevise encodes a revise: what a transaction of a revisioned keyspace has changed. revision is 0 if it uses none; then it has no
// versions. gc is the new GC threshold, or 0.
func AppendRevise(dst []byte, revision kv.Revision, gc kv.Timestamp, versions []Version, rows []Row) []byte {
	dst = binary.AppendUvarint(appendReviseHead(dst, revision, gc), uint64(len(versions)))
	dst = appendVersions(dst, versions)
	return appendRows(dst, rows)
}

func appendReviseHead(dst []byte, revision kv.Revision, gc kv.Timestamp) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, byte(KindRevise)), uint64(revision))
	return binary.BigEndian.AppendUint64(dst, uint64(gc))
}

// AppendRevoke encodes the end of a lease whose keys the replicas look up: see Command.Attached.
func AppendRevoke(dst []byte, revision kv.Revision, attached kv.Key, rows []Row) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, byte(KindRevoke)), uint64(revision))
	return appendRows(AppendBytes(dst, attached), rows)
}

func appendRows(dst []byte, rows []Row) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(rows)))
	for i := range rows {
		dst = rows[i].append(dst)
	}
	return dst
}

func (r *Row) len() int {
	if r.Value == nil {
		return BytesLen(r.Key) + 1
	}
	return BytesLen(r.Key) + 1 + BytesLen(r.Value)
}

func (r *Row) append(dst []byte) []byte {
	if dst = AppendBytes(dst, r.Key); r.Value == nil {
		return append(dst, rowRemoved)
	}
	return AppendBytes(append(dst, rowSet), r.Value)
}

func (d *decoder) revise(c *Command) {
	c.Revision = kv.Revision(d.Uint64())
	c.Timestamp = kv.Timestamp(d.Uint64())
	n := d.Count(2)
	c.Versions = slices.Grow(c.Versions, n)
	for range n {
		c.Versions = append(c.Versions, d.version())
	}
	if c.Revision == 0 && len(c.Versions) > 0 {
		d.Fail("it has versions, and no revision for them")
	}
	d.rows(c)
}

func (d *decoder) rows(c *Command) {
	n := d.Count(2)
	c.Rows = slices.Grow(c.Rows, n)
	for range n {
		c.Rows = append(c.Rows, d.row())
	}
}

func (d *decoder) row() Row {
	r := Row{Key: d.bytes()}
	switch d.Byte() {
	case rowRemoved:
	case rowSet:
		r.Value = d.bytes()
	default:
		d.unknown("it does to a row what is unknown")
	}
	return r
}
