package outage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestWithoutMajority(t *testing.T) {
	t.Run("a follower, the others killed", func(t *testing.T) {
		t.Parallel()
		s := startStore(t, 3)
		leader, others := s.roles()
		alone := others[0]
		s.testOutage(alone, func() { leader.Kill(t); others[1].Kill(t) }, func() {
			alone.Kill(t)
			alone.Launch(t)
			s.checkAlone(alone)
			s.Restart(t)
		})
	})
	t.Run("the leader, the others frozen", func(t *testing.T) {
		t.Parallel()
		s := startStore(t, 3)
		leader, others := s.roles()
		s.testOutage(leader, func() { others[0].Pause(t); others[1].Pause(t) }, func() { others[0].Continue(t); others[1].Continue(t) })
	})
}

// testOutage checks one node before, during and after an outage of the others.
func (s *store) testOutage(n *cluster.Node, begin, end func()) {
	t, c, strict := s.t, s.dial(n), clientv3.WithRequireLeader(s.ctx)
	// A node that has never been ready reports a second error in its status.
	s.Eventually(t, "the node is ready", func() error { return n.Serving(s.ctx) })
	s.fill(c)
	strictWatch, watch := c.Watch(strict, "k", clientv3.WithCreatedNotify()), c.Watch(s.ctx, "after", clientv3.WithRev(3))
	<-strictWatch
	begin()
	// The write may have been sent, so either error is right. Only a write that was not sent may get "no leader".
	_, inFlight := c.Put(strict, "in-flight", "x")
	if !errors.Is(inFlight, rpctypes.ErrNoLeader) && !errors.Is(inFlight, rpctypes.ErrTimeoutDueToLeaderFail) {
		t.Errorf("a put in flight ended with %v", inFlight)
	}
	if r := <-strictWatch; !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("a watch that requires a leader ended with %v", r.Err())
	}
	s.checkAlone(n)
	end()
	s.Eventually(t, "write again", func() error {
		_, err := c.Put(strict, "after", "x")
		return err
	})
	if r := <-watch; len(r.Events) == 0 {
		t.Errorf("a watch did not outlive the outage: %v", r.Err())
	}
	r, err := c.Get(s.ctx, "refused")
	s.ok(r, err)
	sent, err := c.Get(s.ctx, "in-flight")
	s.ok(sent, err)
	if r.Count > 0 || sent.Count > 0 && errors.Is(inFlight, rpctypes.ErrNoLeader) {
		t.Errorf("a put that failed with \"no leader\" was applied: %v %v", r.Kvs, sent.Kvs)
	}
}

// fill writes the history that checkAlone expects, and waits until the node's replica has it.
func (s *store) fill(c *clientv3.Client) {
	s.Eventually(s.t, "list all members", func() error {
		if r, err := c.MemberList(s.ctx); err != nil || len(r.Members) != len(s.Nodes) {
			return fmt.Errorf("%v, %v", r, err)
		}
		return nil
	})
	lease, err := c.Grant(s.ctx, 600)
	s.ok(lease, err)
	for _, v := range []string{"one", "two", "the newest value"} {
		s.ok(c.Put(s.ctx, "k", v, clientv3.WithLease(lease.ID)))
	}
	s.ok(c.Compact(s.ctx, 3))
	for range 2 { // the second write stores the commit index of the first, for a restart
		s.ok(c.Put(s.ctx, "last", ""))
		s.Check(s.t) // a serializable read proves nothing, because it can fall back to the leader
	}
}

// checkAlone checks what a node serves without a majority.
func (s *store) checkAlone(n *cluster.Node) {
	t, ctx, c := s.t, s.ctx, s.dial(n)
	status, err := c.Status(ctx, s.endpoints[n.Index])
	s.ok(status, err)
	if status.Leader != 0 || !slices.Equal(status.Errors, []string{"etcdserver: no leader"}) || status.Header.Revision < 5 || status.RaftAppliedIndex == 0 {
		t.Errorf("the status is %v", status)
	}
	members, err := c.MemberList(ctx, clientv3.WithSerializable())
	s.ok(members, err)
	if len(members.Members) != len(s.Nodes) || len(members.Members[0].PeerURLs) != 1 {
		t.Errorf("the members are %v", members.Members)
	}
	get, err := c.Get(ctx, "k", clientv3.WithSerializable())
	s.ok(get, err)
	txn, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version("k"), "=", 3)).Then(clientv3.OpGet("k", clientv3.WithSerializable())).Commit()
	s.ok(txn, err)
	if get.Count != 1 || !txn.Succeeded || string(txn.Responses[0].GetResponseRange().Kvs[0].Value) != "the newest value" {
		t.Errorf("serializable reads returned %v and %v", get, txn)
	}
	if r := <-c.Watch(ctx, "k", clientv3.WithRev(3)); len(r.Events) != 2 || string(r.Events[0].Kv.Value) != "two" {
		t.Errorf("a watch of the past returned %v, %v", r.Events, r.Err())
	}
	if r := <-c.Watch(ctx, "k", clientv3.WithRev(2)); r.CompactRevision != 3 {
		t.Errorf("a watch of a compacted revision returned %v, %v", r.Events, r.Err())
	}
	snapshot, err := c.SnapshotWithVersion(ctx)
	s.ok(snapshot, err)
	if file, err := io.ReadAll(snapshot.Snapshot); err != nil || !bytes.Contains(file, []byte("the newest value")) {
		t.Errorf("the snapshot of %d bytes lacks the newest value: %v", len(file), err)
	}
	strict := clientv3.WithRequireLeader(ctx)
	_, put := c.Put(strict, "refused", "x")
	_, read := pb.NewKVClient(c.ActiveConnection()).Range(strict, &pb.RangeRequest{Key: []byte("k")}) // without retries
	r := <-c.Watch(strict, "k")
	for _, err := range []error{put, rpctypes.Error(read), r.Err()} {
		if !errors.Is(err, rpctypes.ErrNoLeader) {
			t.Errorf("a call that requires a leader ended with %v", err)
		}
	}
}
