package wire

import (
	"encoding/binary"
	"math"

	"github.com/kvd-db/kvd/kv"
)

// ResponseBytesMax is the maximum length of a response that is sent in parts. gRPC has the same
// limit.
const ResponseBytesMax = math.MaxInt32

// acceptsParts is the frame body with which a client announces that it accepts responses in parts.
// It is invalid UTF-8, so that earlier releases do not mistake it for a locality.
const acceptsParts = "\xff\x01"

// AppendAcceptParts appends the frame with which a client announces that it accepts responses in
// parts. Like the frame of AppendLocality, it is a cancel frame with ID 0.
func AppendAcceptParts(b []byte) []byte {
	return endFrame(append(beginFrame(b, FrameCancel, 0), acceptsParts...), len(b))
}

// AcceptsParts reports whether the frame was written by AppendAcceptParts.
func (f *Frame) AcceptsParts() bool {
	return f.Type == FrameCancel && f.ID == 0 && string(f.Body) == acceptsParts
}

// ResponseBytes estimates the encoded length of a response from its lists, without encoding it. It
// underestimates by at most the size of the fields outside the lists.
func ResponseBytes(a *kv.Response) int {
	var n sizes
	n.response(a)
	return n.copied + n.aliased
}

// sizes holds upper bounds for the bytes that a LongResponse copies and the bytes that it aliases.
type sizes struct{ copied, aliased int }

// itemOverheadBytes is an upper bound for the lengths and numbers that are encoded with one key.
const itemOverheadBytes = 6 * binary.MaxVarintLen64

func (n *sizes) add(key, value []byte) {
	n.copied += itemOverheadBytes + len(key)
	if len(value) < aliasBytesMin {
		n.copied += len(value)
	} else {
		n.aliased += len(value)
	}
}

func (n *sizes) response(a *kv.Response) {
	n.copied += len(a.Found)/8 + len(a.Sums)*binary.MaxVarintLen64
	for i := range a.Rows {
		n.add(a.Rows[i].Key, a.Rows[i].Value)
	}
	for i := range a.Changes {
		c := &a.Changes[i]
		n.add(c.Key, c.Value)
		if c.Previous != nil {
			n.add(nil, c.Previous.Value)
		}
	}
	if a.Revisioned != nil {
		n.revisioned(a.Revisioned)
	}
}

func (n *sizes) revisioned(a *kv.RevisedAnswer) {
	n.result(&a.Result)
	for i := range a.Results {
		n.result(&a.Results[i])
	}
	for i := range a.Changes {
		c := &a.Changes[i]
		n.add(c.Key, c.Value)
		if c.Previous != nil {
			n.add(c.Previous.Key, c.Previous.Value)
		}
	}
	for i := range a.Leases {
		n.add(nil, nil)
		for _, k := range a.Leases[i].Keys {
			n.copied += binary.MaxVarintLen16 + len(k)
		}
	}
}

func (n *sizes) result(r *kv.Result) {
	n.add(r.Resume, nil)
	for i := range r.Rows {
		n.add(r.Rows[i].Key, r.Rows[i].Value)
	}
	if t := r.Transaction; t != nil {
		for i := range t.Results {
			n.result(&t.Results[i])
		}
	}
}

// aliasBytesMin is the length from which a LongResponse aliases a value instead of copying it.
const aliasBytesMin = 256

// LongResponse is the encoded body of a response that is sent in parts. It aliases the large values
// of the response, which must not be modified until it has been sent.
type LongResponse struct {
	pieces [][]byte
	cut    int // length of the prefix of the encoder's buffer that is already in pieces
	left   int // total bytes in pieces
}

// NewLongResponse encodes a response.
func NewLongResponse(a *kv.Response) *LongResponse {
	var n sizes
	n.response(a)
	l := &LongResponse{}
	b := appendResponse(make([]byte, 0, n.copied+kv.KeyBytesMax), a, l)
	l.add(b[l.cut:])
	return l
}

func (l *LongResponse) add(piece []byte) {
	l.pieces = append(l.pieces, piece)
	l.left = l.left + len(piece)
}

// appendValue is like kv.AppendBytes, but if l is not nil, a large value becomes a piece of l
// instead of being copied.
func (l *LongResponse) appendValue(b, value []byte) []byte {
	if l == nil || len(value) < aliasBytesMin {
		return kv.AppendBytes(b, value)
	}
	b = binary.AppendUvarint(b, uint64(len(value)))
	l.add(b[l.cut:])
	l.add(value)
	l.cut = len(b)
	return b
}

// Left returns the number of bytes that remain to be sent.
func (l *LongResponse) Left() int { return l.left }

// AppendPart appends a part frame with the next n bytes, or with all remaining bytes if there are
// fewer.
func (l *LongResponse) AppendPart(b []byte, id uint64, n int) []byte {
	start := len(b)
	b = binary.AppendUvarint(beginFrame(b, FramePart, id), uint64(l.left))
	return endFrame(l.take(b, min(n, l.left)), start)
}

// AppendWhole appends an ordinary response frame, for a client that does not accept parts.
func (l *LongResponse) AppendWhole(b []byte, id uint64) []byte {
	start := len(b)
	return endFrame(l.take(Reserve(beginFrame(b, FrameResponse, id), l.left), l.left), start)
}

func (l *LongResponse) take(b []byte, n int) []byte {
	l.left -= n
	for n > 0 {
		p := l.pieces[0]
		if len(p) > n {
			l.pieces[0] = p[n:]
			return kv.AppendInSteps(b, p[:n])
		}
		b, n = kv.AppendInSteps(b, p), n-len(p)
		l.pieces[0] = nil
		l.pieces = l.pieces[1:]
	}
	return b
}

// Part is a decoded part frame.
type Part struct {
	// Left is the length of Bytes plus that of all later parts. In the first part it is the length
	// of the whole response.
	Left  int
	Bytes []byte
}

// DecodePart decodes the body of a part frame.
func DecodePart(body []byte) (Part, *kv.Error) {
	r := newReader(body)
	left, rest := r.Uvarint(), r.Rest()
	if r.Failed() || len(rest) == 0 || left < uint64(len(rest)) || left > ResponseBytesMax {
		return Part{}, invalid("invalid response part: it has %d bytes and claims that %d bytes remain", len(rest), left)
	}
	return Part{Left: int(left), Bytes: rest}, nil
}

// Last reports whether p is the last part of its response.
func (p Part) Last() bool { return p.Left == len(p.Bytes) }

// Assembly collects the parts of one response.
type Assembly struct{ body []byte }

// NewAssembly allocates the whole body up front, so that each byte is copied only once. length is
// the Left of the first part. Unlike the decoders, NewAssembly trusts that length, because only
// nodes send parts.
func NewAssembly(length int) *Assembly { return &Assembly{body: make([]byte, 0, length)} }

// Add appends the next part. After the last part it returns the complete body, to be passed to
// DecodeResponse.
func (a *Assembly) Add(p Part) ([]byte, *kv.Error) {
	if missing := cap(a.body) - len(a.body); p.Left != missing {
		return nil, invalid("response part claims that %d bytes remain, but the response still needs %d", p.Left, missing)
	}
	a.body = kv.AppendInSteps(a.body, p.Bytes)
	if !p.Last() {
		return nil, nil
	}
	return a.body, nil
}
