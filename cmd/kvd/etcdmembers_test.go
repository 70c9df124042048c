package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/server"
)

// growingCluster runs etcd members that join member 0 one at a time.
type growingCluster struct {
	t              *testing.T
	dir            string
	clients, peers []string
}

func newGrowingCluster(t *testing.T, size int) *growingCluster {
	if testing.Short() {
		t.Skip("it starts nodes")
	}
	t.Parallel()
	at := freeAddresses(t, 2*size)
	return &growingCluster{t, t.TempDir(), at[:size], at[size:]}
}

func (c *growingCluster) start(i int, environ ...string) etcdMember {
	name, initial, state := fmt.Sprint("m", i), "m0=http://"+c.peers[0], "new"
	if i > 0 {
		initial, state = initial+","+name+"=http://"+c.peers[i], "existing"
	}
	command := namedEtcd(c.t, "--name", name, "--data-dir", filepath.Join(c.dir, name), "--strict-reconfig-check=false",
		"--listen-client-urls=http://"+c.clients[i], "--listen-peer-urls=http://"+c.peers[i], "--initial-cluster", initial, "--initial-cluster-state", state)
	command.Env = append(command.Env, environ...)
	return etcdMember{startDaemon(c.t, command, filepath.Join(c.t.TempDir(), "log")), command, dialEtcd(c.t, c.clients[i], nil)}
}

func (c *growingCluster) add(through etcdMember, i int, learner bool) etcdMember {
	until(c.t, "adding a member", func(ctx context.Context) error {
		_, err := pb.NewClusterClient(through.conn).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"http://" + c.peers[i]}, IsLearner: learner})
		if errors.Is(err, rpctypes.ErrGRPCPeerURLExist) { // an attempt that timed out has had its effect
			return nil
		}
		return err
	})
	return c.start(i)
}

// wantVotes checks that the node at an address has a vote in every partition.
func wantVotes(t *testing.T, address string) {
	t.Helper()
	var a *kv.AdminResponse
	until(t, "the topology", func(ctx context.Context) (err error) {
		a, err = server.AskAdmin(ctx, address, &kv.AdminRequest{Topology: &kv.TopologyQuery{}})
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
	c := newGrowingCluster(t, 4)
	first := c.start(0)
	putAt(t, first.conn, "k")
	join := func(i int) etcdMember {
		m := c.add(first, i, false)
		countAt(t, m.conn)
		wantVotes(t, c.peers[i])
		return m
	}
	second := join(1)
	join(2)
	join(3)

	// A member that is added again joins despite its old store.
	second.checkRemoval(t, first.conn)
	second = join(1)
	if aside, _ := filepath.Glob(filepath.Join(c.dir, "m1", "kvd.removed-2-*", "store")); len(aside) != 1 {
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
	c := newGrowingCluster(t, 2)
	first, value := c.start(0, "KVD_SNAPSHOT_BYTES_PER_SECOND=16KiB"), make([]byte, 1<<20)
	for i := range keys {
		rand.Read(value)
		until(t, "a put", func(ctx context.Context) error {
			_, err := pb.NewKVClient(first.conn).Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, i), Value: value})
			return err
		})
	}
	learner := c.add(first, 1, true)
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
	learner = c.start(1)
	readSerializable()
	if code := httpStatus("GET", "http://"+c.clients[1]+"/health"); code != http.StatusServiceUnavailable {
		t.Errorf("/health returns %d", code)
	}
	if r, err := healthpb.NewHealthClient(learner.conn).Check(t.Context(), &healthpb.HealthCheckRequest{}); r.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("gRPC's health service returns %v, %v", r, err)
	}
	readSerializable()

	first.Kill()
	first = c.start(0)
	learner.awaitLog(t, etcdReady)
	first.Kill()
	readSerializable()
}

// TestReadyNodeHasItsVotes replaces a node of kvd start, at another address.
func TestReadyNodeHasItsVotes(t *testing.T) {
	c := newGrowingCluster(t, 4)
	start := func(i int) *daemon {
		command := smallServer(t, "--data", filepath.Join(c.dir, fmt.Sprint(i)), "--listen", c.peers[i], "--admin-listen", c.clients[i], "--dead-after", "10s", "--join", c.peers[0]+","+c.peers[1]+","+c.peers[2])
		return startDaemon(t, command, filepath.Join(t.TempDir(), "log"))
	}
	awaitReady := func(i int) {
		until(t, "/readyz", func(context.Context) error {
			if code := httpStatus("GET", "http://"+c.clients[i]+"/readyz"); code != http.StatusOK {
				return fmt.Errorf("status %d", code)
			}
			return nil
		})
		wantVotes(t, c.peers[i])
	}
	founders := []*daemon{start(0), start(1), start(2)}
	for i := range founders {
		awaitReady(i)
	}
	founders[2].Kill()
	replacement := start(3)
	replacement.awaitLog(t, "ready listen=")
	replacement.Kill() // it is still new after a restart
	start(3)
	awaitReady(3)
}
