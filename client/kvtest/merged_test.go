package kvtest_test

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// splitAndMerge replaces the only partition of c's keyspace by one with a new ID.
func splitAndMerge(t testing.TB, c *client.Client) {
	t.Helper()
	succeed(t, errorOf(c.Admin().Split(t.Context(), []byte("b"))))
	succeed(t, errorOf(c.Admin().Merge(t.Context(), []byte("b"))))
}

func TestCommitNameOutlivesItsPartition(t *testing.T) {
	nodes, ctx, key := kvtest.NewServer(t), t.Context(), []byte("n")
	c := nodes.Client().In("jobs")
	succeed(t, c.Admin().CreateKeyspace(ctx, "jobs", client.ByRange()))
	conn, err := grpc.NewClient(nodes.Target(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	succeed(t, err)
	defer conn.Close()
	plain, add := kvpb.NewKVClient(conn), &kvpb.AddRequest{Keyspace: "jobs", Key: key, Delta: 1}
	first, err := plain.Add(ctx, add)
	succeed(t, err)
	add.Name = first.GetName()
	query := &kvpb.OutcomeRequest{Keyspace: "jobs", Key: key, Name: add.Name}

	splitAndMerge(t, c)
	for range 2 { // the first round updates the node's map
		if again, err := plain.Add(ctx, add); again.GetTimestamp() != first.GetTimestamp() {
			t.Errorf("the repeated commit: %v, %v", again, err)
		}
		if o, err := plain.Outcome(ctx, query); o.GetOutcome() != kvpb.OutcomeResponse_COMMITTED {
			t.Errorf("the outcome: %v, %v", o, err)
		}
	}

	recreate(t, c)
	splitAndMerge(t, c)
	for range 2 {
		if o, err := plain.Outcome(ctx, query); status.Code(err) != codes.NotFound {
			t.Errorf("the outcome after a drop: %v, %v", o, err)
		}
	}
}
