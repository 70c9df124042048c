package wire

import (
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// reader decodes values from data received over a connection.
type reader struct{ codec.Reader }

// newReader returns a reader for b. It accepts varints that are not in their shortest form, because
// clients may be written in any language.
func newReader(b []byte) reader {
	r := reader{codec.NewReader(b)}
	r.Padded = true
	return r
}

// malformed is the failure of a reader that has decoded an invalid value.
const malformed = "malformed"

func (r *reader) fail() { r.Fail(malformed) }

func (r *reader) varint() int64 {
	u := r.Uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

func (r *reader) timestamp() kv.Timestamp { return kv.Timestamp(r.Uint64()) }

// count reads the length of a list whose elements take at least one byte each.
func (r *reader) count() int { return r.Count(1) }

func (r *reader) id() (id kv.TxID) {
	copy(id[:], r.Take(len(id)))
	return id
}

func (r *reader) age() kv.Age { return kv.Age(r.id()) }

func (r *reader) span() kv.Span { return kv.Span{Start: r.Bytes(), End: r.Bytes()} }

func appendVarint(b []byte, v int64) []byte {
	return binary.AppendUvarint(b, uint64(v)<<1^uint64(v>>63))
}

func appendTimestamp(b []byte, t kv.Timestamp) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(t))
}

func appendSpan(b []byte, s kv.Span) []byte { return kv.AppendBytes(kv.AppendBytes(b, s.Start), s.End) }

func (r *reader) timeout() time.Duration {
	return time.Duration(min(r.Uvarint(), uint64(TimeoutMax/time.Millisecond))) * time.Millisecond
}
