package api

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestSerializableReadSeesWritesThroughTheSameNode uses a replica that never catches up.
func TestSerializableReadSeesWritesThroughTheSameNode(t *testing.T) {
	replica := &modelReplica{model: newModel()}
	replica.leader.Store(3)
	_, conn := serveWith(t, newModel(), replica, time.Hour)
	c := pb.NewKVClient(conn)
	written := put(t, c, "k", "v").Header.Revision
	const want = "k=v@2.2.1"
	for _, r := range []*pb.RangeRequest{{}, {Revision: written}, {RangeEnd: []byte("l")}} {
		r.Key, r.Serializable = []byte("k"), true
		if a, err := c.Range(t.Context(), r); err != nil || show(a) != want {
			t.Errorf("%v: got %v, %v", r, a, err)
		}
		a, err := c.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: r}}}})
		if err != nil || show(a.Responses[0].GetResponseRange()) != want {
			t.Errorf("%v in a transaction: got %v, %v", r, a, err)
		}
	}
}
