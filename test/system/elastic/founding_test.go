package elastic

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestNewClusterLosesANode checks that a cluster has every feature from its first moment, that a
// node catches up with splits of partitions that it never had, and that a removed node leaves the
// member list of the etcd port.
func TestNewClusterLosesANode(t *testing.T) {
	c := cluster.New(t, 3)
	ports := cluster.FreeAddresses(t, len(c.Nodes))
	for i, n := range c.Nodes {
		n.Flags = []string{"--etcd-listen", ports[i]}
	}
	c.Restart(t)
	if s, err := c.Status(t); err != nil || s.Version != kv.VersionNewest {
		t.Fatalf("the status of a new cluster is %+v, %v", s, err)
	}
	conn, err := grpc.NewClient("passthrough:///"+ports[0], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	awaitMembers := func(want int) {
		c.Eventually(t, fmt.Sprint(want, " members"), func() error {
			list, err := pb.NewClusterClient(conn).MemberList(t.Context(), &pb.MemberListRequest{})
			if err != nil || len(list.Members) != want {
				return fmt.Errorf("the list is %v, %v", list, err)
			}
			return nil
		})
	}
	awaitMembers(3)

	lost := c.Nodes[2]
	lost.Kill(t)
	c.MustCLI(t, "put", "session", "alice", "--ttl", "1m")
	c.MustCLI(t, "split", "m")
	c.MustCLI(t, "keyspace", "create", "late")
	c.MustCLI(t, "--keyspace", "late", "put", "z", "1")
	c.MustCLI(t, "--keyspace", "late", "split", "m")
	lost.Restart(t)
	c.WaitHealthy(t)
	c.Check(t)

	lost.Kill(t)
	c.Eventually(t, "the node is suspected", func() error {
		if s, err := c.Status(t); err != nil || s.Nodes.Live != 2 {
			return fmt.Errorf("the status is %+v, %v", s, err)
		}
		return nil
	})
	// The command times out, because no node can take the lost replicas.
	if r := c.CLI(t, "decommission", fmt.Sprint(lost.ID), "--lost", "--yes", "--timeout", "2s"); !strings.Contains(r.String(), "is removed") {
		t.Fatal(r)
	}
	awaitMembers(2)
}
