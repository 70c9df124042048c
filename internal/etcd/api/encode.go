package api

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// This file encodes listings without the copies that proto.Marshal would need, so that the memory
// budget can charge their values once. The bytes are those of proto.Marshal.

// pieceBytesMin is the minimum length of a value that is sent without copying. Shorter values are
// cheaper to copy.
const pieceBytesMin = memory.SharedValueBytesMin

// Field numbers of the responses, other than the header.
const (
	fieldKVs, fieldMore, fieldCount = 2, 3, 4
	fieldStreamedRange              = 1
)

// encoded returns a large range in pieces that share its long values, and any other response
// unchanged.
func encoded(response any) any {
	r, _ := response.(*pb.RangeResponse)
	if r == nil {
		return response
	}
	x := (*encodedRange)(r)
	copied, long := x.copiedBytes()
	if long > 0 && (len(r.Kvs) >= localPageKeysMin || proto.Size(r) >= memory.SmallBytesMax) {
		return x.inPieces(copied, long)
	}
	return r
}

type encodedRange pb.RangeResponse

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

func (r *encodedRange) appendEnd(b []byte) []byte {
	return appendNumber(appendNumber(b, fieldMore, number(r.More)), fieldCount, uint64(r.Count))
}

// copiedBytes estimates the size of the response without its long values, and counts those.
func (r *encodedRange) copiedBytes() (size, long int) {
	const around = 48 // tags, lengths and numbers of the header or of a typical row
	for _, x := range r.Kvs {
		size += around + len(x.Key)
		if len(x.Value) < pieceBytesMin {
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

// streamPage represents a pb.RangeStreamResponse, which it encodes directly from the store's rows.
type streamPage struct {
	rows []kv.KeyValue
	end  encodedRange // the other fields, which only the last page has
}

func (p *streamPage) rangeBytes() int {
	size := proto.Size((*pb.RangeResponse)(&p.end))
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
