package etcdapi

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/proto/wire"
)

// TestPiecesAreTheMessage, byte for byte.
func TestPiecesAreTheMessage(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for round := range int64(20) {
		r := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: round}, More: round%2 == 0, Count: round}
		for i := range localPageKeysMin + round {
			r.Kvs = append(r.Kvs, &mvccpb.KeyValue{
				Key: fmt.Append(nil, i), Value: bytes.Repeat([]byte{byte(i)}, rng.IntN(4)*pieceBytesMin/2),
				CreateRevision: i, ModRevision: rng.Int64(), Version: i, Lease: rng.Int64N(3) - 1,
			})
		}
		if want, err := proto.Marshal(r); err != nil || !bytes.Equal(bytes.Join(inPieces(r).(wire.Pieces), nil), want) {
			t.Fatalf("round %d differs: %v", round, err)
		}
	}
}
