package api

import (
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/transport/mux"
)

func nested(r *pb.TxnRequest, times int) *pb.TxnRequest {
	for range times {
		r = &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}}}
	}
	return r
}

func TestDecodedRequestsAreCharged(t *testing.T) {
	budget := memory.New(16 << 20)
	w := serveWeb(t, Options{Memory: budget}, mux.Options{})
	conn, err := grpc.NewClient("passthrough:///"+w.port.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, c := range []struct {
		compares, depth int
		grpc, json      string
	}{
		{5_000, 0, "too many operations", "too many operations"}, // fits, and is decoded
		{150_000, 1, "memory", "memory"},
		{0, 1000, "nesting depth", "recursion depth"},
	} {
		_, err := pb.NewKVClient(conn).Txn(t.Context(), nested(&pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{}}, c.compares)}, c.depth))
		if err == nil || !strings.Contains(err.Error(), c.grpc) {
			t.Errorf("%+v: %v", c, err)
		}
		body := `{"compare":[` + strings.Repeat("{},", c.compares) + `{}]}`
		w.want(w.ask("POST /v3/kv/txn", strings.Repeat(`{"failure":[{"request_txn":`, c.depth)+body+strings.Repeat("}]}", c.depth)), c.json)
	}
	poll.Until(w, "all memory is released", func() bool { return budget.Usage().Used == memory.Usage{}.Used })
}

// FuzzMeasureTxn checks that no request decodes to more than was measured.
func FuzzMeasureTxn(f *testing.F) {
	b, _ := proto.Marshal(nested(&pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("k")}}, Success: []*pb.RequestOp{{}}}, 3))
	f.Add(b)
	var count func(*pb.TxnRequest) int
	count = func(r *pb.TxnRequest) int {
		n := len(r.GetCompare())
		for _, op := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
			n += 1 + count(op.GetRequestTxn())
		}
		return n
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		messages, deepest := measureTxn(b, 1)
		r := &pb.TxnRequest{}
		if deepest <= decodedDepthMax && proto.Unmarshal(b, r) == nil && (count(r) > messages || depth(r) > deepest) {
			t.Errorf("%d messages and depth %d were measured for %v", messages, deepest, r)
		}
	})
}
