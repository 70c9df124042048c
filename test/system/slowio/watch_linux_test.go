package slowio

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// mirror rebuilds a keyspace from one watch, and checks each event against it.
type mirror struct {
	stream   pb.Watch_WatchClient
	keys     map[string]*mvccpb.KeyValue
	revision int64
}

// newMirror returns a mirror of the keys that existed at a revision.
func newMirror(listed []*mvccpb.KeyValue, revision int64) *mirror {
	m := &mirror{keys: map[string]*mvccpb.KeyValue{}, revision: revision}
	for _, x := range listed {
		m.keys[string(x.Key)] = x
	}
	return m
}

// watch opens a stream that continues after the mirror's revision.
func (m *mirror) watch(ctx context.Context, conn *grpc.ClientConn) (err error) {
	if m.stream, err = pb.NewWatchClient(conn).Watch(ctx); err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true, StartRevision: m.revision + 1}
	return m.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
}

// addEtcdPort gives a node an etcd port from its next start on, and returns a connection to it.
func addEtcdPort(t *testing.T, n *cluster.Node, address, keyspace string) *grpc.ClientConn {
	t.Helper()
	n.Flags = append(n.Flags, "--etcd-listen", address+"="+keyspace)
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(1<<30)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// startWithEtcdPorts starts the nodes, and returns a connection to the etcd port of each.
func startWithEtcdPorts(t *testing.T, c *cluster.Cluster) (conns []*grpc.ClientConn) {
	t.Helper()
	for i, address := range cluster.FreeAddresses(t, len(c.Nodes)) {
		conns = append(conns, addEtcdPort(t, c.Nodes[i], address, "etcd"))
	}
	c.Restart(t)
	return conns
}

// moveEtcdLeader makes a node the leader of every keyspace whose name starts with "etcd".
func moveEtcdLeader(t *testing.T, c *cluster.Cluster, to *cluster.Node) {
	t.Helper()
	all, err := c.Partitions(t)
	all = slices.DeleteFunc(all, func(p cluster.Partition) bool { return !strings.HasPrefix(p.Keyspace, "etcd") })
	if len(all) == 0 {
		t.Fatalf("no partition of an etcd keyspace was found: %v", err)
	}
	for _, p := range all {
		c.MoveLeader(t, fmt.Sprint(p.ID), to)
	}
}

// follow consumes the events up to a put of the key "end".
func (m *mirror) follow() error {
	for ended := false; !ended; {
		r, err := m.stream.Recv()
		if err != nil || r.Canceled {
			return fmt.Errorf("after revision %d: %v, %v", m.revision, r, err)
		}
		for _, e := range r.Events {
			key, at := string(e.Kv.Key), e.Kv.ModRevision
			if at != m.revision && at != m.revision+1 || !proto.Equal(e.PrevKv, m.keys[key]) {
				return fmt.Errorf("after revision %d: key %.20q at %d with the previous revision %d, want %d", m.revision, key, at, e.PrevKv.GetModRevision(), m.keys[key].GetModRevision())
			}
			if m.revision, m.keys[key], ended = at, e.Kv, key == "end"; e.Type == mvccpb.Event_DELETE {
				delete(m.keys, key)
			}
		}
	}
	return nil
}

// churn overwrites and deletes a few keys, with values on both sides of the version cache's limit.
func churn(ctx context.Context, store pb.KVClient, clients, rounds, largeBytes int) error {
	var writers sync.WaitGroup
	errs := make([]error, clients)
	for w := range errs {
		writers.Go(func() {
			for i := 0; i < rounds && errs[w] == nil; i++ {
				key, size := fmt.Append(nil, "k", (7*i+13*w)%401), []int{10, 10, 200, 200, largeBytes}[(i+w)%5]
				if i%7 == 6 {
					_, errs[w] = store.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key})
				} else {
					_, errs[w] = store.Put(ctx, &pb.PutRequest{Key: key, Value: bytes.Repeat([]byte{byte(i)}, size)})
				}
			}
		})
	}
	writers.Wait()
	return errors.Join(errs...)
}

// revokeLargeLease ends a lease with so many keys that the log does not list their deletions.
func revokeLargeLease(ctx context.Context, conn *grpc.ClientConn) error {
	lease, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	for i := 0; i < 100 && err == nil; i++ {
		_, err = pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "%-4000d", i), Lease: lease.ID})
	}
	if err == nil {
		_, err = pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease.ID})
	}
	return err
}

// TestWatchersAtFollowers checks that the watchers at every node receive every event with its
// previous value.
func TestWatchersAtFollowers(t *testing.T) {
	cluster.NeedStrace(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := cluster.New(t, 3)
	conns, mirrors := startWithEtcdPorts(t, c), make([]*mirror, 3)
	for i, conn := range conns {
		mirrors[i] = newMirror(nil, 1)
		if err := mirrors[i].watch(ctx, conn); err != nil {
			t.Fatal(err)
		}
	}
	store := pb.NewKVClient(conns[0])
	step := func(name string, beside func() error) {
		var running sync.WaitGroup
		errs := make([]error, len(mirrors))
		for i, m := range mirrors {
			running.Go(func() { errs[i] = m.follow() })
		}
		churned := make(chan error, 1)
		go func() { churned <- churn(ctx, store, 48, 150, 5000) }()
		time.Sleep(time.Second) // the step should meet a busy keyspace
		err := errors.Join(beside(), <-churned)
		_, ended := store.Put(ctx, &pb.PutRequest{Key: []byte("end")})
		if running.Wait(); errors.Join(append(errs, err, ended)...) != nil {
			t.Fatalf("%s: the writers got %v, %v; the watchers got %v", name, err, ended, errs)
		}
	}
	step("large values", func() error { return churn(ctx, store, 8, 10, 1<<20) })
	step("a large lease", func() error { return revokeLargeLease(ctx, conns[1]) })
	seen := mirrors[0].revision
	step("a compaction", func() error {
		_, err := store.Compact(ctx, &pb.CompactionRequest{Revision: seen})
		return err
	})
	step("leader changes", func() error {
		moveEtcdLeader(t, c, c.Nodes[1])
		moveEtcdLeader(t, c, c.Nodes[0])
		return nil
	})
	step("a follower whose disk hangs", func() error {
		c.Nodes[2].DelaySyncs(t, 10*time.Minute)
		return nil
	})
}

// TestWatchersOfManyKeyspaces checks that no event is lost when many keyspaces are watched at one
// follower.
func TestWatchersOfManyKeyspaces(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := cluster.New(t, 3)
	var conns []*grpc.ClientConn
	for i, address := range cluster.FreeAddresses(t, 12) {
		conns = append(conns, addEtcdPort(t, c.Nodes[2], address, fmt.Sprint("etcd", i)))
	}
	c.Restart(t)
	followed := make(chan error, len(conns))
	for _, conn := range conns {
		m := newMirror(nil, 1)
		_, _, err := list(ctx, conn, 0, true) // waits until the keyspace exists
		if err := errors.Join(err, m.watch(ctx, conn)); err != nil {
			t.Fatal(err)
		}
		go func() { followed <- m.follow() }()
	}
	moveEtcdLeader(t, c, c.Nodes[0])
	for group := range slices.Chunk(conns, 4) {
		var writers sync.WaitGroup
		for _, conn := range group {
			writers.Go(func() {
				store := pb.NewKVClient(conn)
				churned := churn(ctx, store, 32, 100, 300)
				if _, err := store.Put(ctx, &pb.PutRequest{Key: []byte("end")}); err != nil || churned != nil {
					t.Error(errors.Join(churned, err))
				}
			})
		}
		writers.Wait()
	}
	for range conns {
		if err := <-followed; err != nil {
			t.Error(err)
		}
	}
}
