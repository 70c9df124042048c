package partition

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/partition/command"
)

func (c *commit) EncodedLen() int {
	n := command.UvarintLen(uint64(len(c.req.Writes)))
	for i := range c.req.Writes {
		v := c.written(i)
		n += v.Len()
	}
	if c.coordination != nil {
		return n + c.coordination.encodedLen()
	}
	return n + command.WriteHeaderBytes
}

func (c *commit) Append(dst []byte) []byte {
	return command.AppendWrites(c.head(dst), c.req.Writes, c.evaluation.values, false)
}

func (c *commit) headerBytes() (bytes int, locks bool) {
	if c.coordination != nil {
		bytes, locks = c.coordination.headerBytes()
	}
	return headBytes + bytes, locks
}

func (c *commit) Entry(size int) []byte { return c.intent.entry(c, size) }

func (c *commit) head(dst []byte) []byte {
	q := c.req
	if c.coordination != nil {
		dst = c.coordination.append(dst)
	} else {
		dst = command.AppendWriteHeader(dst, q.ID, q.AsOf, c.timestamp)
	}
	return binary.AppendUvarint(dst, uint64(len(q.Writes)))
}

func (c *commit) tail(dst []byte) []byte { return dst }
