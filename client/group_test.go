package client_test

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

const ttl = 3 * time.Second

func join(t *testing.T, g *client.Group, name, data string) *client.Membership {
	t.Helper()
	m, err := g.Join(t.Context(), client.Member{Name: name, Data: []byte(data)}, ttl)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// inTime waits for the end of a context.
func inTime(t *testing.T, ctx context.Context, what string) {
	t.Helper()
	select {
	case <-ctx.Done():
	case <-time.After(30 * time.Second):
		t.Fatal(what)
	}
}

func names(members []client.Member) (all []string) {
	for _, m := range members {
		all = append(all, m.Name+"="+string(m.Data))
	}
	return all
}

func TestGroup(t *testing.T) {
	w := newWorld(t, 3)
	a, b := w.open(t).In("elsewhere").Group("x/y"), w.open(t).Group("x/y")
	join(t, w.open(t).Group("x"), "y/z", "of another group")
	first := join(t, a, "b", "1")
	join(t, b, "a/a", "2")
	lists := make(chan []string, 10)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		for members, err := range b.Watch(ctx) {
			if err != nil {
				ended <- err
				return
			}
			lists <- names(members)
		}
	}()
	want := func(what string, want ...string) {
		t.Helper()
		late := time.After(30 * time.Second)
		for got := []string{"nothing"}; !slices.Equal(got, want); {
			select {
			case got = <-lists: // one of two quick changes may be skipped, or not
			case <-late:
				t.Fatalf("%s: %v, want %v", what, got, want)
			}
		}
	}
	want("at first", "a/a=2", "b=1")
	again := join(t, b, "b", "3") // replaces the first one, which is gone for a moment
	want("with another b", "a/a=2", "b=3")
	if was, is := first.Member().Epoch, again.Member().Epoch; was == 0 || is <= was {
		t.Errorf("epoch %d follows %d", is, was)
	}
	inTime(t, first.Context(), "the replaced member does not know")
	if cause := context.Cause(first.Context()); !errors.Is(cause, client.ErrLeaseLost) {
		t.Errorf("it ended because of %v", cause)
	}
	if err := again.Leave(t.Context()); err != nil {
		t.Error(err)
	}
	want("after it left", "a/a=2")
	if members, err := a.Members(t.Context()); err != nil || !slices.Equal(names(members), []string{"a/a=2"}) || members[0].Epoch == 0 {
		t.Errorf("%+v, %v", members, err)
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the watch ended with %v", err)
	}
}

// TestWatchOutlivesCompaction: who is too far behind reads anew.
func TestWatchOutlivesCompaction(t *testing.T) {
	w := newWorld(t, 1)
	g := w.open(t).Group("g")
	m := join(t, g, "a", "1")
	lists := 0
	for members, err := range g.Watch(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if lists++; lists == 2 {
			if len(members) != 0 {
				t.Errorf("%v", members)
			}
			return
		}
		if err := m.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.do(func() { p := w.partOf(kv.KeyspaceLeases, "").revisioned; p.compacted = p.revision })
	}
}

// TestOldRevisionsGo: now and then a client compacts what nobody follows any more.
func TestOldRevisionsGo(t *testing.T) {
	const far = 1_000_000 * 997
	for _, c := range []struct {
		gaps       kv.RevisionGaps
		made, want kv.Revision
	}{
		{nil, 11 * 997, 11*997 - 10_000},
		{kv.RevisionGaps{{After: 20_000, To: far}}, far + 997, 20_000 + 997 - 10_000}, // skipped revisions do not count
	} {
		w := newWorld(t, 1)
		g := w.open(t).Group("g")
		join(t, g, "a", "")
		var p *revisionedPart
		w.do(func() {
			p = w.partOf(kv.KeyspaceLeases, "").revisioned
			p.revision, p.gaps = c.made-1, c.gaps
		})
		join(t, g, "b", "")
		compacted := kv.Revision(0)
		for end := time.Now().Add(30 * time.Second); compacted == 0 && time.Now().Before(end); time.Sleep(time.Millisecond) {
			w.do(func() { compacted = p.compacted })
		}
		if compacted != c.want {
			t.Errorf("compacted is %d, want %d", compacted, c.want)
		}
	}
}

func TestElect(t *testing.T) {
	w := newWorld(t, 3)
	g := w.open(t).Group("g")
	a, b, c := join(t, g, "a", "at a"), join(t, g, "b", "at b"), join(t, g, "c", "at c")
	if l, err := g.Leader(t.Context()); l != nil || err != nil {
		t.Errorf("before: %v, %v", l, err)
	}
	first, err := g.Elect(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	if same, err := g.Elect(t.Context(), a); same != first || err != nil {
		t.Errorf("again: %v, %v", same, err)
	}
	if l, err := g.Leader(t.Context()); err != nil || l.Name != "a" || string(l.Data) != "at a" || l.Epoch != first.Token {
		t.Errorf("the leader is %+v, %v", l, err)
	}
	impatient, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if l, err := g.Elect(impatient, b); l != nil || !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("b leads beside a: %v, %v", l, err)
	}
	next := make(chan *client.Leadership, 1)
	go func() {
		l, err := g.Elect(t.Context(), c)
		if err != nil {
			t.Error(err)
		}
		next <- l
	}()
	if err := first.Resign(t.Context()); err != nil || first.Context().Err() == nil || a.Context().Err() != nil {
		t.Errorf("a resigned: %v", err)
	}
	second := <-next
	if second == nil || second.Token <= first.Token {
		t.Fatalf("c leads with %+v after %+v", second, first)
	}
	if err := c.Leave(t.Context()); err != nil {
		t.Error(err)
	}
	inTime(t, second.Context(), "who has left leads")
	if _, err := g.Elect(t.Context(), c); !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("who has left was elected: %v", err)
	}
	if _, err := w.open(t).Group("h").Elect(t.Context(), a); kv.KindOf(err) != kv.Invalid {
		t.Errorf("a member leads another group: %v", err)
	}
}

// TestLock: one has it at a time, tokens grow, and nothing is stuck, though answers are lost and leaders change.
func TestLock(t *testing.T) {
	w := newWorld(t, 3)
	requests := 0
	w.do(func() {
		w.fault = func(_ *node, q *kv.Request) fault {
			requests++
			if p := w.part(q.Partition); requests%20 == 0 && p != nil {
				w.elect(p)
			}
			return map[int]fault{7: loseAnswer, 15: loseBoth, 23: unavailable}[requests%31]
		}
	})
	var holders atomic.Int32
	var last atomic.Uint64
	var wg sync.WaitGroup
	for range 4 {
		g := w.open(t).Group("g")
		wg.Go(func() {
			for range 5 {
				l, err := g.Lock(t.Context(), time.Minute)
				if err != nil {
					t.Error(err)
					return
				}
				if n := holders.Add(1); n != 1 {
					t.Errorf("%d have the lock", n)
				}
				if before := last.Swap(l.Token); before >= l.Token {
					t.Errorf("token %d follows %d", l.Token, before)
				}
				holders.Add(-1)
				if err := l.Unlock(t.Context()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

// TestLeasesByID: what kvcli does with leases of others.
func TestLeasesByID(t *testing.T) {
	w := newWorld(t, 1)
	a, b := w.open(t), w.open(t)
	l, err := a.GrantLease(t.Context(), ttl)
	if err != nil {
		t.Fatal(err)
	}
	if all, err := b.Leases(t.Context()); err != nil || len(all) != 1 || all[0].ID != l.ID() || all[0].TTL != ttl || all[0].Left <= 0 {
		t.Errorf("%+v, %v", all, err)
	}
	same, err := b.KeepAlive(t.Context(), l.ID())
	if err != nil {
		t.Fatal(err)
	}
	if err := a.RevokeLease(t.Context(), l.ID()); err != nil {
		t.Error(err)
	}
	inTime(t, same.Context(), "a revoked lease goes on")
	if err := same.Revoke(t.Context()); err != nil {
		t.Errorf("revoked twice: %v", err)
	}
	if _, err := b.KeepAlive(t.Context(), l.ID()); !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("it was kept alive: %v", err)
	}
	if _, err := b.GrantLease(t.Context(), 0); kv.KindOf(err) != kv.Invalid {
		t.Errorf("a lease without time: %v", err)
	}
}

// TestUnlockAfterTheEnd: a lock is free soon, though the context of who had it has ended before: such is the one at hand in a defer.
func TestUnlockAfterTheEnd(t *testing.T) {
	g := newWorld(t, 1).open(t).Group("g")
	first, err := g.Lock(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := first.Unlock(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("unlocked: %v", err)
	}
	soon, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := g.Lock(soon, time.Hour); err != nil {
		t.Errorf("the next one waits for the end of the lease: %v", err)
	}
}

// TestCloseLeavesTheLine: who waits no longer for a lock, and ends, does not keep it from the next one.
func TestCloseLeavesTheLine(t *testing.T) {
	w := newWorld(t, 1)
	first, err := w.open(t).Group("g").Lock(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	busy := true
	w.do(func() {
		w.fault = func(_ *node, q *kv.Request) fault {
			if busy && q.Revisioned != nil && q.Revisioned.Lease != nil && q.Revisioned.Lease.Revoke != 0 {
				busy = false
				return unavailable
			}
			return none
		}
	})
	impatient := w.open(t)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := impatient.Group("g").Lock(ctx, time.Hour); err == nil {
		t.Fatal("two have the lock")
	}
	impatient.Close()
	if err := first.Unlock(t.Context()); err != nil {
		t.Error(err)
	}
	soon, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := w.open(t).Group("g").Lock(soon, time.Hour); err != nil {
		t.Errorf("the next one waits for who has gone: %v", err)
	}
}

// TestCloseWhileInLine: a client that is closed while it waits for a lock, or to lead, gives its place to the next one at once.
func TestCloseWhileInLine(t *testing.T) {
	lock := func(ctx context.Context, c *client.Client) (func(context.Context) error, error) {
		l, err := c.Group("g").Lock(ctx, time.Hour)
		if err != nil {
			return nil, err
		}
		return l.Unlock, nil
	}
	lead := func(ctx context.Context, c *client.Client) (func(context.Context) error, error) {
		g := c.Group("g")
		m, err := g.Join(ctx, client.Member{Name: rand.Text()}, time.Hour)
		if err != nil {
			return nil, err
		}
		l, err := g.Elect(ctx, m)
		if err != nil {
			return nil, err
		}
		return l.Resign, nil
	}
	for name, have := range map[string]func(context.Context, *client.Client) (func(context.Context) error, error){"lock": lock, "lead": lead} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			giveUp, err := have(t.Context(), w.open(t))
			if err != nil {
				t.Fatal(err)
			}
			inLine, once := make(chan struct{}), sync.Once{}
			w.do(func() {
				w.fault = func(_ *node, q *kv.Request) fault {
					if q.Revisioned != nil && q.Revisioned.Changes != nil {
						once.Do(func() { close(inLine) })
					}
					return none
				}
			})
			gone, ended := w.open(t), make(chan error)
			go func() {
				_, err := have(t.Context(), gone)
				ended <- err
			}()
			<-inLine
			gone.Close()
			if err := <-ended; !errors.Is(err, client.ErrClosed) {
				t.Errorf("who waits is told %v", err)
			}
			if err := giveUp(t.Context()); err != nil {
				t.Error(err)
			}
			soon, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if _, err := have(soon, w.open(t)); err != nil {
				t.Errorf("the next one waits for who has gone: %v", err)
			}
		})
	}
}
