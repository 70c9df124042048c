package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// This file encodes the responses of the most frequent calls. The bytes are those of proto.Marshal,
// which takes several times as long and copies every value.

// pieceBytesMin is the minimum length of a value that is sent without copying. Shorter values are
// cheaper to copy.
const pieceBytesMin = memory.SharedValueBytesMin

// Field numbers of the responses, other than the header.
const (
	fieldKVs, fieldMore, fieldCount      = 2, 3, 4
	fieldStreamedRange                   = 1
	fieldPrevKV                          = 2
	fieldSucceeded, fieldResponses       = 2, 3
	fieldResponseRange, fieldResponsePut = 1, 2
)

type (
	encodedRange pb.RangeResponse
	encodedPut   pb.PutResponse
	encodedTxn   pb.TxnResponse
)

// encoded returns a response in a form that gRPC's codec encodes without reflection, or unchanged if
// there is none. A large range is encoded without its long values, since copying megabytes would
// delay the client.
func encoded(response any) any {
	switch r := response.(type) {
	case *pb.RangeResponse:
		if x := (*encodedRange)(r); x != nil {
			if copied, long := x.copiedBytes(); long > 0 && (len(r.Kvs) >= localPageKeysMin || x.EncodedLen() >= memory.SmallBytesMax) {
				return x.inPieces(copied, long)
			}
			return x
		}
	case *pb.PutResponse:
		if r != nil {
			return (*encodedPut)(r)
		}
	case *pb.TxnResponse:
		for _, op := range r.GetResponses() {
			if _, m := encodedOperation(op); m == nil {
				return response
			}
		}
		if r != nil {
			return (*encodedTxn)(r)
		}
	}
	return response
}

// appendPrefix appends the tag and the length of a field that holds a message or bytes.
func appendPrefix(b []byte, field protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(length))
}

// sizeOfMessage returns the size of a field that holds a message, which is present even if empty.
func sizeOfMessage(field protowire.Number, length int) int {
	return protowire.SizeTag(field) + protowire.SizeBytes(length)
}

func headerBytes(h *pb.ResponseHeader) int {
	return sizeOfNumber(fieldClusterID, h.ClusterId) + sizeOfNumber(fieldMemberID, h.MemberId) +
		sizeOfNumber(fieldRevision, uint64(h.Revision)) + sizeOfNumber(fieldRaftTerm, h.RaftTerm)
}

func sizeOfHeader(h *pb.ResponseHeader) int {
	if h == nil {
		return 0
	}
	return sizeOfMessage(fieldHeader, headerBytes(h))
}

func appendHeader(b []byte, h *pb.ResponseHeader) []byte {
	if h == nil {
		return b
	}
	b = appendPrefix(b, fieldHeader, headerBytes(h))
	b = appendNumber(b, fieldClusterID, h.ClusterId)
	b = appendNumber(b, fieldMemberID, h.MemberId)
	b = appendNumber(b, fieldRevision, uint64(h.Revision))
	return appendNumber(b, fieldRaftTerm, h.RaftTerm)
}

func keyValueBytes(x *mvccpb.KeyValue) int {
	return sizeOfBytes(fieldKey, len(x.Key)) + sizeOfNumber(fieldCreateRevision, uint64(x.CreateRevision)) +
		sizeOfNumber(fieldModRevision, uint64(x.ModRevision)) + sizeOfNumber(fieldVersion, uint64(x.Version)) +
		sizeOfBytes(fieldValue, len(x.Value)) + sizeOfNumber(fieldLease, uint64(x.Lease))
}

// appendUpToValue appends the part of a row that precedes its value.
func appendUpToValue(b []byte, field protowire.Number, x *mvccpb.KeyValue) []byte {
	b = appendBytes(appendPrefix(b, field, keyValueBytes(x)), fieldKey, x.Key)
	b = appendNumber(b, fieldCreateRevision, uint64(x.CreateRevision))
	b = appendNumber(b, fieldModRevision, uint64(x.ModRevision))
	return appendNumber(b, fieldVersion, uint64(x.Version))
}

func appendKeyValue(b []byte, field protowire.Number, x *mvccpb.KeyValue) []byte {
	return appendNumber(appendBytes(appendUpToValue(b, field, x), fieldValue, x.Value), fieldLease, uint64(x.Lease))
}

// EncodedLen implements wire.Encoder.
func (r *encodedRange) EncodedLen() int {
	size := sizeOfHeader(r.Header) + sizeOfNumber(fieldMore, number(r.More)) + sizeOfNumber(fieldCount, uint64(r.Count))
	for _, x := range r.Kvs {
		size += sizeOfMessage(fieldKVs, keyValueBytes(x))
	}
	return size
}

// AppendTo implements wire.Encoder.
func (r *encodedRange) AppendTo(b []byte) []byte {
	b = appendHeader(b, r.Header)
	for _, x := range r.Kvs {
		b = appendKeyValue(b, fieldKVs, x)
	}
	return r.appendEnd(b)
}

func (r *encodedRange) appendEnd(b []byte) []byte {
	return appendNumber(appendNumber(b, fieldMore, number(r.More)), fieldCount, uint64(r.Count))
}

// copiedBytes estimates the size of the response without its long values, and counts those.
func (r *encodedRange) copiedBytes() (size, long int) {
	const around = 48 // tags, lengths and numbers of the header or of a typical row
	for _, x := range r.Kvs {
		if size += around + len(x.Key); len(x.Value) < pieceBytesMin {
			size += len(x.Value)
		} else {
			long++
		}
	}
	return size + around, long
}

// inPieces encodes the response without copying its long values.
func (r *encodedRange) inPieces(copied, long int) wire.Pieces {
	b, pieces := appendHeader(make([]byte, 0, copied), r.Header), make(wire.Pieces, 0, 2*long+1)
	for _, x := range r.Kvs {
		if len(x.Value) < pieceBytesMin {
			b = appendKeyValue(b, fieldKVs, x)
			continue
		}
		b = appendPrefix(appendUpToValue(b, fieldKVs, x), fieldValue, len(x.Value))
		pieces = append(pieces, b, x.Value)
		b = appendNumber(b[len(b):], fieldLease, uint64(x.Lease))
	}
	return append(pieces, r.appendEnd(b))
}

// EncodedLen implements wire.Encoder.
func (r *encodedPut) EncodedLen() int {
	if r.PrevKv == nil {
		return sizeOfHeader(r.Header)
	}
	return sizeOfHeader(r.Header) + sizeOfMessage(fieldPrevKV, keyValueBytes(r.PrevKv))
}

// AppendTo implements wire.Encoder.
func (r *encodedPut) AppendTo(b []byte) []byte {
	if b = appendHeader(b, r.Header); r.PrevKv == nil {
		return b
	}
	return appendKeyValue(b, fieldPrevKV, r.PrevKv)
}

// encodedOperation returns the response to a range or a put, with its field number. It returns nil
// for other operations.
func encodedOperation(op *pb.ResponseOp) (protowire.Number, wire.Encoder) {
	if r := op.GetResponsePut(); r != nil {
		return fieldResponsePut, (*encodedPut)(r)
	}
	if r := op.GetResponseRange(); r != nil {
		return fieldResponseRange, (*encodedRange)(r)
	}
	return 0, nil
}

// EncodedLen implements wire.Encoder.
func (r *encodedTxn) EncodedLen() int {
	size := sizeOfHeader(r.Header) + sizeOfNumber(fieldSucceeded, number(r.Succeeded))
	for _, op := range r.Responses {
		field, m := encodedOperation(op)
		size += sizeOfMessage(fieldResponses, sizeOfMessage(field, m.EncodedLen()))
	}
	return size
}

// AppendTo implements wire.Encoder.
func (r *encodedTxn) AppendTo(b []byte) []byte {
	b = appendNumber(appendHeader(b, r.Header), fieldSucceeded, number(r.Succeeded))
	for _, op := range r.Responses {
		field, m := encodedOperation(op)
		size := m.EncodedLen()
		b = m.AppendTo(appendPrefix(appendPrefix(b, fieldResponses, sizeOfMessage(field, size)), field, size))
	}
	return b
}

// streamPage represents a pb.RangeStreamResponse, which it encodes directly from the store's rows.
type streamPage struct {
	rows []kv.KeyValue
	end  encodedRange // the other fields, which only the last page has
}

func (p *streamPage) rangeBytes() int {
	size := p.end.EncodedLen()
	for i := range p.rows {
		size += sizeOfMessage(fieldKVs, sizeOfRow(&p.rows[i]))
	}
	return size
}

// EncodedLen implements wire.Encoder.
func (p *streamPage) EncodedLen() int { return sizeOfMessage(fieldStreamedRange, p.rangeBytes()) }

// AppendTo implements wire.Encoder.
func (p *streamPage) AppendTo(b []byte) []byte {
	b = appendHeader(appendPrefix(b, fieldStreamedRange, p.rangeBytes()), p.end.Header)
	for i := range p.rows {
		b = appendRow(b, fieldKVs, &p.rows[i])
	}
	return p.end.appendEnd(b)
}
