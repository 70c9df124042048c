package etcdapi

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/proto/wire"
)

// pieceBytesMin is from which length on a value is sent from where it is: a shorter one is cheaper to copy.
const pieceBytesMin = memory.SharedValueBytesMin

// Numbers of the fields of a RangeResponse after its header.
const fieldKVs, fieldMore, fieldCount = 2, 3, 4

// inPieces encodes a page of a list without copying its values: the client waits while megabytes are copied into new memory. All other
// answers stay as they are.
func inPieces(answer any) any {
	r, _ := answer.(*pb.RangeResponse)
	if rows := r.GetKvs(); len(rows) < localPageKeysMin && (len(rows) < 2 || proto.Size(r) < memory.SmallBytesMax) {
		return answer
	}
	b, err := proto.Marshal(&pb.RangeResponse{Header: r.Header})
	if err != nil {
		return answer
	}
	const aroundValue = 128 // bytes of most rows
	b = slices.Grow(b, aroundValue*len(r.Kvs))
	pieces := make(wire.Pieces, 0, 2*len(r.Kvs)+1)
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
