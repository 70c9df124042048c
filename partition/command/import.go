package command

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// ImportLen returns the number of bytes that AppendImport appends.
func ImportLen(versions []Version, rows []Row) int {
	n := ReviseLen(versions, rows)
	for i := range versions {
		n += UvarintLen(uint64(versions[i].Revision))
	}
	return n
}

// AppendImport encodes an import command, which loads versions from another store, each at its own
// revision. newest is the keyspace's new revision, or 0 if more pages follow.
func AppendImport(dst []byte, newest kv.Revision, gc kv.Timestamp, versions []Version, rows []Row) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, byte(KindImport)), uint64(newest))
	dst = binary.BigEndian.AppendUint64(dst, uint64(gc))
	dst = binary.AppendUvarint(dst, uint64(len(versions)))
	for i := range versions {
		dst = versions[i].append(binary.AppendUvarint(dst, uint64(versions[i].Revision)))
	}
	return appendRows(dst, rows)
}

func (d *decoder) imported(c *Command) {
	c.Revision = kv.Revision(d.Uint64())
	c.Timestamp = kv.Timestamp(d.Uint64())
	for range d.Count(3) {
		at := kv.Revision(d.Uvarint())
		v := d.version()
		v.Revision = at
		if at == 0 {
			d.Fail("version without a revision")
		}
		c.Versions = append(c.Versions, v)
	}
	d.rows(c)
}
