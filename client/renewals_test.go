package client

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/server/servertest"
	"github.com/kvd-db/kvd/kv"
)

// counter is a cluster in this process that has leases and nothing else: time is synctest's.
type counter struct {
	servertest.Unguarded
	mu       sync.Mutex
	dead     bool      // it does not answer
	refusal  *kv.Error // of every request
	log      strings.Builder
	slow     time.Duration // so long an answer takes
	last     kv.LeaseID
	ended    map[kv.LeaseID]bool
	renewals [][]kv.LeaseID
}

func (c *counter) Info() kv.NodeInfo      { return kv.NodeInfo{ID: 1, Address: "here"} }
func (c *counter) Observed() kv.Timestamp { return 99 }
func (c *counter) Cancel(*kv.Submission)  {}

func (c *counter) Admin(context.Context, *kv.AdminRequest) (*kv.AdminResponse, error) {
	ks := kv.Keyspace{ID: 1, Name: kv.KeyspaceLeases, Scheme: kv.SchemeRevisioned}
	d := &kv.Descriptor{Partition: 2, Keyspace: 1, Span: ks.Span(), Generation: 1, Replicas: []kv.Replica{{ID: 1, Node: 1, Role: kv.RoleVoter}}}
	return &kv.AdminResponse{Topology: &kv.Topology{
		Version:   kv.VersionFloor,
		Keyspaces: []kv.Keyspace{ks}, Nodes: []kv.NodeInfo{c.Info()}, Partitions: []kv.PartitionInfo{{Descriptor: d, Leader: 1, Term: 3}},
	}}, nil
}

func (c *counter) Submit(batch []*kv.Submission) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range batch {
		if c.dead {
			continue
		}
		if err := c.refusal; err != nil {
			c.renewals = append(c.renewals, nil)
			time.AfterFunc(0, func() { s.Caller.Answer(nil, err) })
			continue
		}
		a := &kv.RevisedAnswer{}
		ids := s.Request.Revisioned.Lease.Renew
		if g := s.Request.Revisioned.Lease.Grant; g != nil {
			c.last++
			ids = []kv.LeaseID{c.last}
		} else {
			c.renewals = append(c.renewals, slices.Clone(ids))
		}
		for _, id := range ids {
			state := kv.LeaseState{ID: id, TTL: 10 * time.Second}
			if c.ended[id] {
				state.TTL = 0
			}
			a.Leases = append(a.Leases, state)
		}
		time.AfterFunc(c.slow, func() { s.Caller.Answer(&kv.Response{Revisioned: a}, nil) })
	}
}

func (c *counter) do(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// inCounter runs a test with a client of such a cluster.
func inCounter(t *testing.T, test func(t *testing.T, n *counter, c *Client)) {
	synctest.Test(t, func(t *testing.T) {
		n := &counter{ended: map[kv.LeaseID]bool{}}
		r := router.New(router.Config{Local: n, Log: slog.New(slog.NewTextHandler(&n.log, nil))})
		c := &Client{shared: &shared{router: r, leases: newLeases()}}
		defer c.Close()
		test(t, n, c)
	})
}

func grantOne(t *testing.T, c *Client) *Lease {
	t.Helper()
	l, err := c.GrantLease(t.Context(), 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// TestLeaseEndsInTime: once nobody answers, a lease ends when its time since the sending of the last renewal that was answered has
// passed, less 1 %. The cluster counts from the arrival of that.
func TestLeaseEndsInTime(t *testing.T) {
	inCounter(t, func(t *testing.T, n *counter, c *Client) {
		n.slow = time.Second
		began := time.Now()
		l := grantOne(t, c)
		time.Sleep(time.Until(began.Add(4 * time.Second))) // the first renewal was sent after 10/3 s, and has no answer yet
		n.do(func() { n.dead = true })
		<-l.Context().Done()
		if took := time.Since(began).Round(time.Millisecond); took != 13233*time.Millisecond {
			t.Errorf("it ended after %v", took)
		}
		if cause := context.Cause(l.Context()); !errors.Is(cause, ErrLeaseLost) {
			t.Errorf("because of %v", cause)
		}
	})
}

// A lease runs out while the machine sleeps, although Go's clock stands still.
func TestLeaseCountsSleep(t *testing.T) {
	inCounter(t, func(t *testing.T, n *counter, c *Client) {
		var slept atomic.Int64
		slept.Store(int64(time.Hour))
		c.leases.asleep = func() time.Duration { return time.Duration(slept.Load()) }
		polled, awaited := grantOne(t, c), grantOne(t, c)
		synctest.Wait()

		slept.Add(int64(7 * time.Second))
		if left := time.Until(polled.Deadline()); left != 2900*time.Millisecond {
			t.Errorf("%v are left after a short sleep, want 2.9s", left)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if err := polled.Context().Err(); err != nil {
			t.Fatalf("the lease was not renewed after a short sleep: %v", err)
		}

		n.do(func() { n.dead = true })
		slept.Add(int64(time.Minute))
		if polled.Context().Err() == nil {
			t.Error("the lease looks valid after a sleep beyond its TTL")
		}
		woke := time.Now()
		<-awaited.Context().Done()
		if took := time.Since(woke); took > sleepCheckEvery {
			t.Errorf("the context ended %v after the sleep", took)
		}
	})
}

// TestLeasesAreRenewedTogether: one request has all that are due, and those that are soon.
func TestLeasesAreRenewedTogether(t *testing.T) {
	inCounter(t, func(t *testing.T, n *counter, c *Client) {
		var all []*Lease
		for range 5 {
			all = append(all, grantOne(t, c))
			time.Sleep(200 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		n.do(func() {
			if len(n.renewals) < 15 || len(n.renewals) > 20 {
				t.Errorf("%d renewals in a minute", len(n.renewals))
			}
			for _, ids := range n.renewals {
				if len(ids) != len(all) {
					t.Errorf("one is of %v only", ids)
				}
			}
			n.ended[all[0].id] = true
		})
		time.Sleep(10 * time.Second)
		for i, l := range all {
			if (l.Context().Err() != nil) != (i == 0) {
				t.Errorf("lease %d: %v", i, context.Cause(l.Context()))
			}
		}
	})
}

// TestLeasesOutliveSilence: renewals are tried again, as long as it makes sense.
func TestLeasesOutliveSilence(t *testing.T) {
	inCounter(t, func(t *testing.T, n *counter, c *Client) {
		l := grantOne(t, c)
		for range 10 {
			n.do(func() { n.dead = true })
			time.Sleep(4 * time.Second)
			n.do(func() { n.dead = false })
			time.Sleep(4 * time.Second)
		}
		if l.Context().Err() != nil {
			t.Errorf("it ended: %v", context.Cause(l.Context()))
		}
		c.Close()
		if cause := context.Cause(l.Context()); !errors.Is(cause, ErrClosed) {
			t.Errorf("after the client's end: %v", cause)
		}
		if _, err := c.GrantLease(t.Context(), time.Second); !errors.Is(err, ErrClosed) {
			t.Errorf("a lease of a closed client: %v", err)
		}
	})
}

// TestLeaseEndsAfterPause: a process that was stopped may go on before its timers do. Who asks the Context then is told the truth.
func TestLeaseEndsAfterPause(t *testing.T) {
	inCounter(t, func(t *testing.T, n *counter, c *Client) {
		l := grantOne(t, c)
		lead := &Leadership{}
		lead.ctx, lead.end = l.part()
		n.do(func() { n.dead = true })
		c.leases.mu.Lock()
		l.term.timer.Stop()
		c.leases.mu.Unlock()
		time.Sleep(time.Minute)
		if lead.Context().Err() == nil || l.Context().Err() == nil {
			t.Fatal("the lease goes on after its time")
		}
		<-lead.Context().Done()
		if cause := context.Cause(lead.Context()); !errors.Is(cause, ErrLeaseLost) {
			t.Errorf("it ended because of %v", cause)
		}
	})
}

// TestKeepAliveOfAnOwnLease: a second holder takes nothing from the first one. Each may detach the lease; it is revoked for both.
func TestKeepAliveOfAnOwnLease(t *testing.T) {
	inCounter(t, func(t *testing.T, n *counter, c *Client) {
		again := func(l *Lease) *Lease {
			t.Helper()
			other, err := c.KeepAlive(t.Context(), l.ID())
			if err != nil {
				t.Fatal(err)
			}
			return other
		}
		first := grantOne(t, c)
		lead := &Leadership{}
		lead.ctx, lead.end = first.part()
		second := again(first)
		time.Sleep(time.Minute)
		if first.Context().Err() != nil || lead.Context().Err() != nil || second.Context().Err() != nil {
			t.Fatalf("the lease was kept alive twice: %v, %v", context.Cause(first.Context()), context.Cause(second.Context()))
		}
		n.do(func() {
			if len(n.renewals) > 20 || slices.ContainsFunc(n.renewals, func(ids []kv.LeaseID) bool { return len(ids) != 1 }) {
				t.Errorf("it is renewed for each: %v", n.renewals)
			}
		})
		second.Detach()
		second.Detach()
		time.Sleep(time.Minute)
		if first.Context().Err() != nil || second.Context().Err() == nil {
			t.Fatalf("after one was detached: %v, %v", first.Context().Err(), second.Context().Err())
		}
		third := again(first)
		first.Detach()
		time.Sleep(time.Minute)
		if third.Context().Err() != nil || lead.Context().Err() == nil {
			t.Fatalf("after the first one was detached: %v, %v", third.Context().Err(), lead.Context().Err())
		}
		fourth := again(third)
		n.do(func() { n.ended[first.ID()] = true })
		time.Sleep(10 * time.Second)
		for _, l := range []*Lease{third, fourth} {
			if cause := context.Cause(l.Context()); !errors.Is(cause, ErrLeaseLost) {
				t.Errorf("the cluster has ended it: %v", cause)
			}
		}
		fifth := grantOne(t, c)
		sixth := again(fifth)
		if err := sixth.Revoke(t.Context()); err != nil || fifth.Context().Err() == nil {
			t.Errorf("it was revoked (%v), and somebody holds it", err)
		}
	})
}

// Refused renewals are retried with backoff while the lease lasts. A permanent cause is logged once.
func TestRefusedRenewals(t *testing.T) {
	for kind, lines := range map[kv.Kind]int{kv.Denied: 1, kv.Unavailable: 0} {
		inCounter(t, func(t *testing.T, n *counter, c *Client) {
			l := grantOne(t, c)
			n.do(func() { n.refusal = kv.Errorf(kind, "no grant") })
			<-l.Context().Done()
			synctest.Wait()
			n.do(func() {
				if got := strings.Count(n.log.String(), `error="`+kind.String()+": no grant"); got != lines || len(n.renewals) < 5 || len(n.renewals) > 100 {
					t.Errorf("%s: %d renewals, and the log has %q", kind, len(n.renewals), n.log.String())
				}
			})
		})
	}
}
