package wire

import (
	"encoding/binary"
	"net"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// ScatteredBatch returns a batch with one request frame, and its length in bytes. The long values of
// a commit are not copied: they are among the returned buffers, and must not change until those have
// been read.
func ScatteredBatch(heard kv.Timestamp, id uint64, timeout time.Duration, q *kv.Request) (net.Buffers, int) {
	var omit omitted
	b := appendRequest(beginRequest(AppendHead(nil, heard), id, timeout), q, &omit)
	buffers, n, from := make(net.Buffers, 0, 2*len(omit.values)+1), len(b), 0
	for _, v := range omit.values {
		buffers = append(buffers, b[from:v.offset], v.bytes)
		n, from = n+len(v.bytes), v.offset
	}
	binary.BigEndian.PutUint32(b[HeadBytes:], uint32(n-HeadBytes-lengthBytes))
	return append(buffers, b[from:]), n
}

// omitBytesMin is the length from which a reference to a value is clearly smaller than a copy.
const omitBytesMin = 256

// omitted collects the values that an encoding leaves out. A nil *omitted takes no value.
type omitted struct{ values []omittedValue }

type omittedValue struct {
	offset int // where the value belongs in the encoding
	bytes  []byte
}

func (o *omitted) takes(value []byte) bool { return o != nil && len(value) >= omitBytesMin }

// appendValue is like kv.AppendBytes, but appends only the length of a value that o takes.
func (o *omitted) appendValue(b, value []byte) []byte {
	if !o.takes(value) {
		return kv.AppendBytes(b, value)
	}
	b = binary.AppendUvarint(b, uint64(len(value)))
	o.values = append(o.values, omittedValue{offset: len(b), bytes: value})
	return b
}
