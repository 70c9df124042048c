package daemon

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// newGrowingCluster prepares members that join the first one, one at a time.
func newGrowingCluster(t *testing.T, size int) []*etcdMember {
	all := newEtcdMembers(t, size, "http", "--strict-reconfig-check=false")
	t.Parallel()
	first := all[0].Member
	first.Initial = []string{"--initial-cluster", cluster.InitialCluster(first), "--initial-cluster-state", "new"}
	for _, m := range all[1:] {
		m.Initial = []string{"--initial-cluster", cluster.InitialCluster(first, m.Member), "--initial-cluster-state", "existing"}
	}
	return all
}

// join adds the member through another one, and starts it.
func (m *etcdMember) join(t *testing.T, through *etcdMember, learner bool) {
	until(t, "adding a member", func(ctx context.Context) error {
		_, err := pb.NewClusterClient(through.conn).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{m.PeerURL}, IsLearner: learner})
		if errors.Is(err, rpctypes.ErrGRPCPeerURLExist) { // an attempt that timed out has had its effect
			return nil
		}
		return err
	})
	m.launch(t)
}

// wantVotes checks that the node at an address has a vote in every partition.
func wantVotes(t *testing.T, address string) {
	t.Helper()
	var a *kv.AdminResponse
	until(t, "the topology", func(ctx context.Context) (err error) {
		a, err = new(server.AdminDialer).Ask(ctx, address, &kv.AdminRequest{Topology: &kv.TopologyQuery{}})
		return err
	})
	nodes := a.Topology.Nodes
	node := nodes[slices.IndexFunc(nodes, func(n kv.NodeInfo) bool { return n.Address == address && !n.Replaced })].ID
	for _, p := range a.Topology.Partitions {
		if r, _ := p.Descriptor.ReplicaOn(node); r.Role != kv.RoleVoter {
			t.Errorf("node %d is healthy, but partition %d has the replicas %v", node, p.Descriptor.Partition, p.Descriptor.Replicas)
		}
	}
}

func TestHealthyMembersHaveTheirVotes(t *testing.T) {
	all := newGrowingCluster(t, 4)
	first, second := all[0], all[1]
	first.launch(t)
	putAt(t, first.conn, "k")
	join := func(m *etcdMember) {
		m.join(t, first, false)
		countAt(t, m.conn)
		wantVotes(t, m.PeerAddress())
	}
	for _, m := range all[1:] {
		join(m)
	}

	// A member that is added again joins despite its old store.
	second.checkRemoval(t, first.conn)
	join(second)
	if aside, _ := filepath.Glob(filepath.Join(second.Dir, "kvd.removed-2-*", "store")); len(aside) != 1 {
		t.Errorf("the stores that were set aside are %q", aside)
	}
	first.Kill()
	if n := countAt(t, second.conn); n != 1 {
		t.Errorf("%d keys are left", n)
	}
}

// TestLearnerIsUnhealthyUntilItHasTheData first limits the copy to a rate at which it cannot finish.
func TestLearnerIsUnhealthyUntilItHasTheData(t *testing.T) {
	const keys = 8
	all := newGrowingCluster(t, 2)
	first, learner, value := all[0], all[1], make([]byte, 1<<20)
	first.launch(t, "KVD_SNAPSHOT_BYTES_PER_SECOND=16KiB")
	for i := range keys {
		rand.Read(value)
		until(t, "a put", func(ctx context.Context) error {
			_, err := pb.NewKVClient(first.conn).Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, i), Value: value})
			return err
		})
	}
	learner.join(t, first, true)
	readSerializable := func() {
		until(t, "a serializable read", func(ctx context.Context) error {
			r, err := pb.NewKVClient(learner.conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true, Serializable: true})
			if err == nil && r.Count != keys {
				t.Errorf("the learner counts %d of %d keys", r.Count, keys)
			}
			return err
		})
	}
	readSerializable()
	learner.Kill() // it is still new after a restart
	learner.launch(t)
	readSerializable()
	if code := httpStatus("GET", learner.ClientURL+"/health"); code != http.StatusServiceUnavailable {
		t.Errorf("/health returns %d", code)
	}
	if r, err := healthpb.NewHealthClient(learner.conn).Check(t.Context(), &healthpb.HealthCheckRequest{}); r.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("gRPC's health service returns %v, %v", r, err)
	}
	readSerializable()

	first.Kill()
	first.launch(t)
	learner.AwaitLog(t, etcdReady)
	first.Kill()
	readSerializable()
}

// TestReadyNodeHasItsVotes replaces a node of kvd start, at another address.
func TestReadyNodeHasItsVotes(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts nodes")
	}
	t.Parallel()
	dir, peers, admins := t.TempDir(), cluster.FreeAddresses(t, 4), cluster.FreeAddresses(t, 4)
	start := func(i int) *cluster.Daemon {
		return cluster.StartDaemon(t, smallServer(t, "--data", filepath.Join(dir, fmt.Sprint(i)), "--listen", peers[i],
			"--admin-listen", admins[i], "--dead-after", "10s", "--join", strings.Join(peers[:3], ",")))
	}
	awaitReady := func(i int) {
		until(t, "/readyz", func(context.Context) error {
			if code := httpStatus("GET", "http://"+admins[i]+"/readyz"); code != http.StatusOK {
				return fmt.Errorf("status %d", code)
			}
			return nil
		})
		wantVotes(t, peers[i])
	}
	founders := []*cluster.Daemon{start(0), start(1), start(2)}
	for i := range founders {
		awaitReady(i)
	}
	founders[2].Kill()
	replacement := start(3)
	replacement.AwaitLog(t, "ready listen=")
	replacement.Kill() // it is still new after a restart
	start(3)
	awaitReady(3)
}
