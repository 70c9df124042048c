package wire

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// The flags of a response frame indicate which fields follow, in this order.
const (
	hasRows    = 1
	hasFound   = 2
	hasCount   = 4
	hasResume  = 8
	hasSums    = 16
	hasOutcome = 32
	hasTiming  = 64
	hasSince   = 128
)

// A second flags byte follows all of those fields and announces further ones, in this order. Most
// responses end before this byte. The fields are sent only to clients that request them, because
// the first release does not know them.
const (
	moreRevisioned = 1
	moreChanges    = 2
	moreLifetimes  = 4 // for each row: 0, or 1 and its lifetime
	morePending    = 8 // has no field
	moreSize       = 64
	moreSampled    = 128 // has no field
	moreFlagsAll   = moreRevisioned | moreChanges | moreLifetimes | morePending | moreSize | moreSampled
)

// AppendResponse appends a response frame. Response.Observed is sent in the batch header instead.
func AppendResponse(b []byte, id uint64, a *kv.Response) []byte {
	start := len(b)
	return endFrame(appendResponse(beginFrame(b, FrameResponse, id), a, nil), start)
}

func appendResponse(b []byte, a *kv.Response, long *LongResponse) []byte {
	b = append(b, flag(len(a.Rows) > 0, hasRows)|flag(len(a.Found) > 0, hasFound)|flag(a.Count != 0, hasCount)|
		flag(len(a.Resume) > 0, hasResume)|flag(len(a.Sums) > 0, hasSums)|flag(a.Outcome != 0, hasOutcome)|
		flag(a.Timing != nil, hasTiming)|flag(a.Since != 0, hasSince))
	b = appendTimestamp(b, a.Timestamp)
	b = binary.AppendUvarint(b, uint64(a.Term))
	if len(a.Rows) > 0 {
		b = appendRows(b, a.Rows, long)
	}
	if len(a.Found) > 0 {
		b = appendBits(b, a.Found)
	}
	if a.Count != 0 {
		b = appendVarint(b, a.Count)
	}
	if len(a.Resume) > 0 {
		b = kv.AppendBytes(b, a.Resume)
	}
	if len(a.Sums) > 0 {
		b = binary.AppendUvarint(b, uint64(len(a.Sums)))
		for _, s := range a.Sums {
			b = appendVarint(b, s)
		}
	}
	if a.Outcome != 0 {
		b = append(b, byte(a.Outcome))
	}
	if a.Timing != nil {
		b = appendTiming(b, a.Timing)
	}
	if a.Since != 0 {
		b = appendTimestamp(b, a.Since)
	}
	return appendMore(b, a, long)
}

// appendMore appends the second flags byte and its fields, if the response has any.
func appendMore(b []byte, a *kv.Response, long *LongResponse) []byte {
	more := flag(a.Revisioned != nil, moreRevisioned) | flag(len(a.Changes) > 0, moreChanges) |
		flag(hasLifetimes(a.Rows), moreLifetimes) | flag(a.Pending, morePending) |
		flag(a.Size != 0, moreSize) | flag(a.Sampled, moreSampled)
	if more == 0 {
		return b
	}
	b = append(b, more)
	if a.Revisioned != nil {
		b = appendRevisedAnswer(b, a.Revisioned, long)
	}
	if len(a.Changes) > 0 {
		b = appendFeedChanges(b, a.Changes, long)
	}
	for i := 0; more&moreLifetimes != 0 && i < len(a.Rows); i++ {
		b = appendRowLifetime(append(b, flag(a.Rows[i].Life != nil, 1)), a.Rows[i].Life)
	}
	if a.Size != 0 {
		b = appendVarint(b, a.Size)
	}
	return b
}

func decodeMore(r *reader, a *kv.Response) {
	more := r.flags(moreFlagsAll)
	if more == 0 {
		r.fail() // the second flags byte must be omitted if it is zero
	}
	a.Pending = more&morePending != 0
	if more&moreRevisioned != 0 {
		a.Revisioned = decodeRevisedAnswer(r)
	}
	if more&moreChanges != 0 {
		a.Changes = decodeFeedChanges(r)
	}
	if more&moreLifetimes != 0 {
		for i := range a.Rows {
			a.Rows[i].Life = r.rowLifetime(r.flags(1) != 0)
		}
		if !hasLifetimes(a.Rows) {
			r.fail()
		}
	}
	if more&moreSize != 0 {
		a.Size = r.varint()
	}
	a.Sampled = more&moreSampled != 0
}

func appendRows(b []byte, rows []kv.Row, long *LongResponse) []byte {
	b = binary.AppendUvarint(b, uint64(len(rows)))
	for i := range rows {
		b = appendTimestamp(b, rows[i].Version)
		b = kv.AppendBytes(b, rows[i].Key)
		b = long.appendValue(b, rows[i].Value)
	}
	return b
}

// appendBits appends a count and the bits, eight to a byte, starting at the lowest bit.
func appendBits(b []byte, bits []bool) []byte {
	b = binary.AppendUvarint(b, uint64(len(bits)))
	for i := 0; i < len(bits); i += 8 {
		var v byte
		for j, on := range bits[i:min(i+8, len(bits))] {
			v |= flag(on, 1<<j)
		}
		b = append(b, v)
	}
	return b
}

// Reply is a decoded response with inline storage for one row, so that the response to a Get needs
// no further allocation. It must not be copied after decoding.
type Reply struct {
	Response kv.Response
	row      [1]kv.Row
	found    [1]bool
}

// DecodeResponse decodes the body of a response frame into p, which must be zero.
func DecodeResponse(body []byte, p *Reply) *kv.Error {
	r := newReader(body)
	a := &p.Response
	has := r.Byte()
	a.Timestamp = r.timestamp()
	a.Term = kv.Term(r.Uvarint())
	if has&hasRows != 0 {
		a.Rows = p.decodeRows(&r)
	}
	if has&hasFound != 0 {
		a.Found = p.decodeBits(&r)
	}
	if has&hasCount != 0 {
		a.Count = r.varint()
	}
	if has&hasResume != 0 {
		a.Resume = r.Bytes()
	}
	if has&hasSums != 0 {
		n := r.count()
		a.Sums = make([]int64, 0, n)
		for range n {
			a.Sums = append(a.Sums, r.varint())
		}
	}
	if has&hasOutcome != 0 {
		a.Outcome = kv.Outcome(r.Byte())
	}
	if has&hasTiming != 0 {
		a.Timing = decodeTiming(&r)
	}
	if has&hasSince != 0 {
		a.Since = r.timestamp()
	}
	if len(r.Rest()) > 0 {
		decodeMore(&r, a)
	}
	if !r.Done() {
		return invalid("malformed response frame: its contents are invalid or do not match its length")
	}
	return nil
}

func (p *Reply) decodeRows(r *reader) []kv.Row {
	n := r.count()
	rows := p.row[:0]
	if n > 1 {
		rows = make([]kv.Row, 0, n)
	}
	for range n {
		rows = append(rows, kv.Row{Version: r.timestamp(), Key: r.Bytes(), Value: r.Bytes()})
	}
	return rows
}

func (p *Reply) decodeBits(r *reader) []bool {
	n := r.Uvarint()
	if n > 8*uint64(len(r.Rest())) {
		r.fail()
		return nil
	}
	bits := p.found[:0]
	if n > 1 {
		bits = make([]bool, 0, n)
	}
	var v byte
	for i := range int(n) {
		if i%8 == 0 {
			v = r.Byte()
		}
		bits = append(bits, v>>(i%8)&1 != 0)
	}
	return bits
}

// AppendError appends an error frame. Its body is a protobuf kvpb.Error, because errors are rare
// and have many fields.
func AppendError(b []byte, id uint64, e *kv.Error) []byte {
	start := len(b)
	return endFrame(appendError(beginFrame(b, FrameError, id), e), start)
}

func appendError(b []byte, e *kv.Error) []byte {
	// Marshaling cannot fail, because ErrorMessage makes all strings valid UTF-8.
	b, _ = proto.MarshalOptions{}.MarshalAppend(b, ErrorMessage(e))
	return b
}

// DecodeError decodes the body of an error frame. The result does not alias body.
func DecodeError(body []byte) *kv.Error {
	var m kvpb.Error
	if err := proto.Unmarshal(body, &m); err != nil {
		return invalid("malformed error frame: %v", err)
	}
	return ErrorOf(&m)
}
