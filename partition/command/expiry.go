package command

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// This file encodes and decodes the commands that end or adopt lifetimes. The format is documented at Kind.

func appendExpire(dst []byte, c *Command) []byte {
	dst = binary.AppendUvarint(appendTimestamp(dst, KindExpire, c.Timestamp), uint64(len(c.Expired)))
	for _, x := range c.Expired {
		dst = binary.BigEndian.AppendUint64(dst, uint64(x.Version))
		dst = kv.AppendLifetime(AppendBytes(dst, x.Key), x.Life)
	}
	return dst
}

func (d *decoder) expire(c *Command) {
	c.Timestamp = d.timestamp()
	for range d.Count(12) {
		c.Expired = append(c.Expired, mvcc.Expiring{Version: d.timestamp(), Key: d.bytes(), Life: d.lifetime()})
	}
}

func appendAdopt(dst []byte, c *Command) []byte {
	dst = binary.AppendUvarint(append(dst, byte(KindAdopt)), uint64(len(c.Adopted)))
	for i := range c.Adopted {
		x := &c.Adopted[i]
		dst = append(binary.BigEndian.AppendUint64(dst, uint64(x.Timestamp)), x.ID[:]...)
		dst = (&Version{Key: x.Key, Value: x.Value, Life: x.Life}).append(dst)
	}
	return dst
}

func (d *decoder) adopt(c *Command) {
	for range d.Count(26) {
		x := mvcc.Changed{Version: mvcc.Version{Timestamp: d.timestamp()}}
		copy(x.ID[:], d.Take(len(x.ID)))
		v := d.version()
		if v.Life.IsZero() {
			d.Fail("missing lifetime")
		}
		x.Key = v.Key
		x.Value = v.Value
		x.Life = v.Life
		c.Adopted = append(c.Adopted, x)
	}
}

func (d *decoder) lifetime() kv.Lifetime {
	l := kv.ReadLifetime(&d.Reader)
	if l.IsZero() {
		d.Fail("missing lifetime")
	}
	return l
}
