package router

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// led is a keyspace of three replicas that node 2 leads.
func led() (*kv.Topology, *kv.Error) {
	t, _ := whole()
	t.Keyspaces[0].Scheme = kv.SchemeRevisioned
	p := &t.Partitions[0]
	p.Leader = 2
	for n, address := range map[kv.NodeID]string{2: "there", 3: "elsewhere"} {
		t.Nodes = append(t.Nodes, kv.NodeInfo{ID: n, Address: address})
		p.Descriptor.Replicas = append(p.Descriptor.Replicas, kv.Replica{ID: kv.ReplicaID(n), Node: n, Role: kv.RoleVoter})
	}
	return t, nil
}

// standStill adds a link to the node that leads: it takes everything in if it takes, and never answers.
func standStill(r *Router, takes bool) {
	l := newIdleLink()
	l.router, l.probing = r, map[kv.PartitionID]bool{}
	r.links[linkKey{address: l.address}] = l
	if !takes {
		return
	}
	r.running.Go(func() {
		for r.Wait(context.Background(), time.Millisecond) {
			l.mu.Lock()
			for len(l.queue.batches) > 0 {
				l.queue.take()
			}
			l.mu.Unlock()
		}
	})
}

// TestLeaderStandsStill: while a node owes an answer and says nothing, another one is asked who leads. Once the partition is led elsewhere, a
// read goes there, and a write that was sent ends at once: nobody knows what became of it, and it is not sent twice.
func TestLeaderStandsStill(t *testing.T) {
	read, write := &kv.RevisionedRequest{Range: &kv.Range{}}, &kv.RevisionedRequest{Transaction: &kv.Transaction{}}
	for _, x := range []struct {
		what   string
		q      *kv.RevisionedRequest
		takes  bool
		copies int // that come to the new leader
		ends   bool
	}{
		{what: "a read", q: read, takes: true, copies: 1},
		{what: "a write", q: write, takes: true, ends: true},
		{what: "a write that has not left", q: write, copies: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, r := newLone(t)
			l.topology = led
			standStill(r, x.takes)
			elected := time.Now().Add(probeAfter + checkEvery + time.Millisecond)
			copies := 0
			l.answer = func(q *kv.Request) (*kv.Response, *kv.Error) {
				if time.Now().Before(elected) {
					return nil, &kv.Error{Kind: kv.NotLeader, Leader: 2, Term: 3}
				}
				if q.Revisioned.State == nil {
					copies++
				}
				return &kv.Response{Term: 4, Revisioned: &kv.RevisedAnswer{}}, nil
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			_, err := r.Revisioned(ctx, revisioned, x.q)
			if ended := err != nil && err.Kind == kv.Ambiguous; ended != x.ends || copies != x.copies {
				t.Errorf("%s: %v, and %d copies came to the new leader; want %d", x.what, err, copies, x.copies)
			}
		})
	}
}

// TestProbeIsOnTime checks that the watchdog runs when a silent node is due to be probed, even if
// it was armed between two of its regular checks.
func TestProbeIsOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newIdleLink()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.watchdog.received = time.Now().Add(checkEvery/4 - probeAfter)
		l.arm()
		defer l.watchdog.timer.Stop()
		if got := l.watchdog.due.Sub(l.watchdog.received); got != probeAfter {
			t.Errorf("the next check is after %s of silence, want %s", got, probeAfter)
		}
	})
}

// TestMergeWhileLeaderStandsStill checks that a read at a stalled node follows the merge of its
// partition, and does not wait for its attempt to time out.
func TestMergeWhileLeaderStandsStill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, r := newLone(t)
		merged := time.Now().Add(probeAfter / 2)
		l.topology = func() (*kv.Topology, *kv.Error) {
			all, _ := led()
			all.Keyspaces[0].Scheme = kv.SchemeRange
			if p := &all.Partitions[0]; time.Now().After(merged) {
				p.Descriptor.Partition, p.Leader = 4, 1
			}
			return all, nil
		}
		l.answer = func(q *kv.Request) (*kv.Response, *kv.Error) {
			switch {
			case q.Partition == 4:
				return &kv.Response{Term: 4}, nil
			case time.Now().After(merged):
				return nil, &kv.Error{Kind: kv.WrongPartition}
			}
			return nil, &kv.Error{Kind: kv.NotLeader, Leader: 2, Term: 3}
		}
		standStill(r, true)
		ctx, cancel := context.WithTimeout(context.Background(), 2*probeAfter)
		defer cancel()
		c := r.NewCall()
		c.Op = routing.Op{Key: key, Request: kv.Request{Read: &kv.Read{Keys: []kv.Key{key}}}}
		if _, err := c.Do(ctx); err != nil {
			t.Error(err)
		}
	})
}

// TestDropWhileLeaderIsSlow checks that a commit waits for its slow node although another replica
// reveals that the keyspace was dropped. The node's rejection keeps the outcome from being ambiguous.
func TestDropWhileLeaderIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, r := newLone(t)
		dropped := time.Now().Add(probeAfter / 2)
		l.topology = func() (*kv.Topology, *kv.Error) {
			all, _ := led()
			if all.Keyspaces[0].Scheme = kv.SchemeRange; time.Now().After(dropped) {
				all.Keyspaces, all.Partitions = nil, nil
			}
			return all, nil
		}
		l.answer = func(*kv.Request) (*kv.Response, *kv.Error) {
			if time.Now().After(dropped) {
				return nil, &kv.Error{Kind: kv.WrongPartition}
			}
			return nil, &kv.Error{Kind: kv.NotLeader, Leader: 2, Term: 3}
		}
		standStill(r, true)
		ctx, cancel := context.WithTimeout(context.Background(), 4*probeAfter)
		defer cancel()
		c := r.NewCall()
		c.Op = routing.Op{Key: key, Request: kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Key: key, Kind: kv.WritePut}}}}}
		if _, err := c.Do(ctx); ctx.Err() == nil {
			t.Errorf("the commit did not wait for its response: %v", err)
		}
	})
}
