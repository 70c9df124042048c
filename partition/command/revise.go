package command

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Row is an unversioned row that a revise command sets, or deletes if Value is nil.
type Row struct {
	Key   kv.Key
	Value []byte
}

// The bytes that say whether an encoded row is deleted or set.
const (
	rowRemoved byte = 0
	rowSet     byte = 1
)

// RevisionRow returns the full key of the row that stores a keyspace's newest revision (8 bytes,
// big-endian). If the row is absent, the keyspace is at revision 1.
func RevisionRow(k kv.KeyspaceID) kv.Key { return kv.MakeKey(k, []byte{'r'}) }

// ObservedRow returns the full key of the row that stores the newest timestamp that a leader of the
// keyspace had observed when it assigned a revision (8 bytes, big-endian). The timestamp applies to
// the versions of the command that sets it and of all later commands.
func ObservedRow(k kv.KeyspaceID) kv.Key { return kv.MakeKey(k, []byte{'o'}) }

// RevisionedID returns the value that a version in a revisioned keyspace stores instead of a
// transaction ID. It combines the timestamp from ObservedRow with the version's position in its
// revision, which preserves the order of the revision's changes.
func RevisionedID(observed kv.Timestamp, position int) (id kv.TxID) {
	binary.BigEndian.PutUint64(id[:], uint64(observed))
	binary.BigEndian.PutUint64(id[8:], uint64(position))
	return id
}

// ObservedOf returns the leader's observed timestamp from an ID built by RevisionedID.
func ObservedOf(id kv.TxID) kv.Timestamp { return kv.Timestamp(binary.BigEndian.Uint64(id[:])) }

// PositionOf returns a version's position within its revision, from an ID built by RevisionedID.
func PositionOf(id kv.TxID) int { return int(binary.BigEndian.Uint64(id[8:])) }

// ReviseLen returns the number of bytes that AppendRevise appends.
func ReviseLen(versions []Version, rows []Row) int {
	n := 1 + 8 + 8 + UvarintLen(uint64(len(versions))) + UvarintLen(uint64(len(rows)))
	for i := range versions {
		n += versions[i].Len()
	}
	for i := range rows {
		n += rows[i].len()
	}
	return n
}

// AppendRevise encodes a revise command, which holds the changes of one transaction in a revisioned
// keyspace. revision is 0 if the transaction uses no revision, in which case it has no versions. gc
// is the new GC threshold, or 0 to leave it unchanged.
func AppendRevise(dst []byte, revision kv.Revision, gc kv.Timestamp, versions []Version, rows []Row) []byte {
	dst = binary.AppendUvarint(appendReviseHead(dst, revision, gc), uint64(len(versions)))
	dst = appendVersions(dst, versions)
	return appendRows(dst, rows)
}

func appendReviseHead(dst []byte, revision kv.Revision, gc kv.Timestamp) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, byte(KindRevise)), uint64(revision))
	return binary.BigEndian.AppendUint64(dst, uint64(gc))
}

// AppendRevoke encodes a revoke command, which ends a lease. Each replica looks up the lease's keys
// itself; see Command.Attached.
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
	dst = AppendBytes(dst, r.Key)
	if r.Value == nil {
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
		d.Fail("versions without a revision")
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
		d.unknown("unknown row operation")
	}
	return r
}
