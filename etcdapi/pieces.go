package etcdapi

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/proto/wire"
)

// pieceBytesMin is the minimum length of a value that is sent without copying. Shorter values are
// cheaper to copy.
const pieceBytesMin = memory.SharedValueBytesMin

// Field numbers of RangeResponse, other than the header.
const fieldKVs, fieldMore, fieldCount = 2, 3, 4

// inPieces encodes a large RangeResponse without copying its values, since copying megabytes would
// delay the client. It returns any other response unchanged.
func inPieces(answer any) any {
	r, _ := answer.(*pb.RangeResponse)
	if rows := r.GetKvs(); len(rows) < localPageKeysMin && (len(rows) < 2 || proto.Size(r) < memory.SmallBytesMax) {
		return answer
	}
	b, err := proto.Marshal(&pb.RangeResponse{Header: r.Header})
	if err != nil {
		return answer
	}
	const aroundRow = 48 // tags, lengths and numbers of a typical row
	size, long := aroundRow, 0
	for _, x := range r.Kvs {
		if size += aroundRow + len(x.Key); len(x.Value) < pieceBytesMin {
			size += len(x.Value)
		} else {
			long++
		}
	}
	b = slices.Grow(b, size)
	pieces := make(wire.Pieces, 0, 2*long+1)
	for _, x := range r.Kvs {
		b = protowire.AppendVarint(protowire.AppendTag(b, fieldKVs, protowire.BytesType), uint64(proto.Size(x)))
		b = appendBytes(b, fieldKey, x.Key)
		b = appendNumber(b, fieldCreateRevision, uint64(x.CreateRevision))
		b = appendNumber(b, fieldModRevision, uint64(x.ModRevision))
		b = appendNumber(b, fieldVersion, uint64(x.Version))
		if len(x.Value) < pieceBytesMin {
			b = appendBytes(b, fieldValue, x.Value)
		} else {
			b = protowire.AppendVarint(protowire.AppendTag(b, fieldValue, protowire.BytesType), uint64(len(x.Value)))
			pieces, b = append(pieces, b, x.Value), b[len(b):]
		}
		b = appendNumber(b, fieldLease, uint64(x.Lease))
	}
	return append(pieces, appendNumber(appendNumber(b, fieldMore, number(r.More)), fieldCount, uint64(r.Count)))
}
