package etcdapi

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

// Every page after the first finds its revision compacted.
func TestRangeOvertakenByCompactions(t *testing.T) {
	m := newModel()
	c := serveKV(t, m)
	for i := range 10 {
		put(t, c, fmt.Sprint(i), "v")
	}
	m.mu.Lock()
	m.pageRows, m.overtake = 3, 1000
	m.mu.Unlock()
	for _, limit := range []int64{7, 10} {
		a, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: limit})
		if err != nil || len(a.Kvs) != int(limit) || a.Count != 10 || a.More != (limit < 10) || a.Header.Revision != 11 {
			t.Errorf("limit %d: %v, %v", limit, a, err)
		}
	}
	if _, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: 11}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("at a named revision: %v", err)
	}
}

func TestTxnDepth(t *testing.T) {
	c, r := serveKV(t, newModel()), &pb.TxnRequest{}
	for depth := 1; depth <= kv.TransactionDepthMax+1; depth++ {
		_, err := c.Txn(t.Context(), r)
		refused := grpcstatus.Code(err) == codes.InvalidArgument && strings.Contains(err.Error(), "nesting depth")
		if depth <= kv.TransactionDepthMax && err != nil || depth > kv.TransactionDepthMax && !refused {
			t.Errorf("depth %d: %v", depth, err)
		}
		r = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}}}
	}
}
