package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

func collect[T any](t *testing.T, all iter.Seq2[T, error]) (list []T) {
	t.Helper()
	for x, err := range all {
		succeed(t, err)
		list = append(list, x)
	}
	return list
}

func putAll(t *testing.T, c *client.Client, keys ...string) {
	t.Helper()
	_, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		for _, key := range keys {
			tx.Put([]byte(key), []byte(key))
		}
		return nil
	})
	succeed(t, err)
}

func TestBuildingBlocks(t *testing.T) {
	cluster := kvtest.NewCluster(t, 3)
	var received atomic.Int64
	c := cluster.Client(client.WithHooks(client.Hooks{RPC: func(_ context.Context, r client.RPCInfo) { received.Add(int64(r.Bytes)) }}))
	succeed(t, c.Admin().CreateKeyspace(t.Context(), "hash", client.ByHash(4)))
	succeed(t, c.Admin().CreateKeyspace(t.Context(), "range", client.ByRange([]byte("a/"), []byte("b/a"))))
	for _, name := range []string{"hash", "range"} {
		t.Run("list "+name, func(t *testing.T) { testList(t, c.In(name)) })
		t.Run("list skips "+name, func(t *testing.T) { testListSkips(t, c.In(name), &received) })
		t.Run("peek "+name, func(t *testing.T) { testPeek(t, c.In(name)) })
	}
	t.Run("try lock", func(t *testing.T) { testTryLock(t, c) })
	t.Run("member", func(t *testing.T) { testMember(t, c) })
	t.Run("history", func(t *testing.T) { testHistory(t, cluster, c.In("hash")) })
}

// testList compares listings of random keys, read in pages, with a model.
func testList(t *testing.T, c *client.Client) {
	rng := rand.New(rand.NewPCG(1, 2))
	word := func(n int) (s string) {
		for range n {
			s += []string{"a", "b", "/", "\xff", "\x00"}[rng.IntN(5)]
		}
		return s
	}
	var keys []string
	for range 400 {
		keys = append(keys, word(1+rng.IntN(5)))
	}
	putAll(t, c, keys...)
	slices.Sort(keys)
	for range 60 {
		prefix, delimiter, limit := word(rng.IntN(3)), word(1+rng.IntN(2)), rng.IntN(3)*7
		var want, got []string
		for _, key := range keys {
			if rest, ok := strings.CutPrefix(key, prefix); ok {
				if name, _, below := strings.Cut(rest, delimiter); below {
					want = append(want, prefix+name+delimiter+" true ")
				} else {
					want = append(want, key+" false "+key)
				}
			}
		}
		want = slices.Compact(want)
		opts := []client.ScanOption{client.StartAfter(nil), client.Limit(limit)}
		if rng.IntN(2) == 0 {
			opts = append(opts, client.Reverse())
			slices.Reverse(want)
		}
		for {
			page := collect(t, c.List(t.Context(), []byte(prefix), []byte(delimiter), opts...))
			for _, e := range page {
				got = append(got, fmt.Sprintf("%s %v %s", e.Key, e.IsPrefix, e.Value))
			}
			if len(page) == 0 || len(got) > len(want) || limit > 0 && len(page) > limit {
				break
			}
			opts[0] = client.StartAfter(page[len(page)-1].Key)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("prefix %q, delimiter %q, limit %d:\n got %q\nwant %q", prefix, delimiter, limit, got, want)
		}
	}
}

// testListSkips checks that the keys below a prefix are not fetched.
func testListSkips(t *testing.T, c *client.Client, received *atomic.Int64) {
	var keys []string
	for i := range 6000 {
		keys = append(keys, fmt.Sprintf("tree/%d/%020d", i%3, i))
	}
	putAll(t, c, keys...)
	received.Store(0)
	if n := len(collect(t, c.List(t.Context(), []byte("tree/"), []byte("/")))); n != 3 || received.Load() > 20<<10 {
		t.Errorf("%d entries took %d bytes", n, received.Load())
	}
}

// testPeek changes a key and adds another while a transaction has read them in various ways.
func testPeek(t *testing.T, c *client.Client) {
	ctx := t.Context()
	get := func(r client.Reader) {
		_, err := r.Get(ctx, []byte("p/old"))
		succeed(t, err)
	}
	scan := func(r client.Reader) {
		if all := collect(t, r.Scan(ctx, client.Prefix([]byte("p/")))); !slices.ContainsFunc(all, func(p client.Pair) bool { return p.Version == client.Buffered }) {
			t.Errorf("the scan lacks the transaction's own write: %v", all)
		}
	}
	for i, x := range []struct {
		read     func(*client.Tx)
		changed  string
		conflict bool
	}{
		{func(tx *client.Tx) { get(tx.Peek()); scan(tx.Peek()) }, "p/old", false},
		{func(tx *client.Tx) { scan(tx.Peek()); get(tx) }, "p/new", false},
		{func(tx *client.Tx) { get(tx.Peek()); get(tx) }, "p/old", true},
		{func(tx *client.Tx) { get(tx); get(tx.Peek()) }, "p/old", true},
		{func(tx *client.Tx) { scan(tx) }, "p/phantom", true},
	} {
		putAll(t, c, "p/old")
		tx, err := c.Begin(ctx)
		succeed(t, err)
		tx.Put([]byte("p/own"), nil)
		x.read(tx)
		putAll(t, c, x.changed)
		if _, err = tx.Commit(ctx); errors.Is(err, client.ErrConflict) != x.conflict || !x.conflict && err != nil {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func testTryLock(t *testing.T, c *client.Client) {
	g, token := c.Group("try"), uint64(0)
	for range 5 {
		won := make(chan *client.Lock, 8)
		var all sync.WaitGroup
		for range cap(won) {
			all.Go(func() {
				if l, err := g.TryLock(t.Context(), time.Minute); err == nil {
					won <- l
				} else if !errors.Is(err, client.ErrLocked) {
					t.Error(err)
				}
			})
		}
		if all.Wait(); len(won) != 1 {
			t.Fatalf("%d calls got the lock", len(won))
		}
		l := <-won
		if leases, err := c.Leases(t.Context()); err != nil || len(leases) != 1 || l.Token <= token {
			t.Errorf("token %d after %d, leases %v: %v", l.Token, token, leases, err)
		}
		token = l.Token
		succeed(t, l.Check(t.Context()))
		succeed(t, l.Unlock(t.Context()))
	}
}

func testMember(t *testing.T, c *client.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	g := c.Group("members")
	next, stop := iter.Pull2(g.WatchLeader(ctx))
	defer stop()
	leaderIs := func(want string) {
		t.Helper()
		m, err, _ := next()
		if succeed(t, err); m == nil && want != "" || m != nil && m.Name+string(m.Data) != want {
			t.Fatalf("the leader is %+v, want %q", m, want)
		}
	}
	leaderIs("")
	old, err := g.Join(ctx, client.Member{Name: "a", Data: []byte("0")}, time.Minute)
	succeed(t, err)
	lead, err := g.Elect(ctx, old)
	succeed(t, err)
	leaderIs("a0")
	for _, data := range []string{"1", "2"} {
		succeed(t, old.Update(ctx, []byte(data)))
		leaderIs("a" + data)
	}
	succeed(t, lead.Check(ctx))
	if all, err := g.Members(ctx); err != nil || all[0].Epoch != old.Member().Epoch {
		t.Errorf("an update has changed the epoch: %+v, %v", all, err)
	}
	put, err := c.Put(ctx, []byte("endpoint"), nil, client.WithLease(old.Lease()))
	succeed(t, err)
	_, err = g.Join(ctx, client.Member{Name: "a", Data: []byte("new")}, time.Minute)
	succeed(t, err)
	leaderIs("")
	err = old.Update(ctx, []byte("late"))
	if all, _ := g.Members(ctx); !errors.Is(err, client.ErrLeaseLost) || string(all[0].Data) != "new" {
		t.Errorf("an update by a replaced member: %v, %+v", err, all)
	}
	for e, err := range c.Watch(ctx, client.Key([]byte("endpoint")), client.FromTimestamp(put.Timestamp)) {
		if succeed(t, err); e.Kind == client.Delete {
			break
		}
	}
}

// testHistory lists versions that fill several pages, and again once most are no longer retained.
func testHistory(t *testing.T, cluster *kvtest.Cluster, c *client.Client) {
	ctx, key := t.Context(), []byte("h")
	var want []client.Version
	write := func(value []byte) {
		done, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			tx.In("default").Put(key, nil) // so that the version begins as a lock
			if tx.Put(key, value); value == nil {
				tx.Delete(key)
			}
			return nil
		})
		succeed(t, err)
		want = slices.Insert(want, 0, client.Version{Timestamp: done.Timestamp, Value: value, Deleted: value == nil})
	}
	is := func(want []client.Version, opts ...client.ScanOption) bool {
		return slices.EqualFunc(collect(t, c.History(ctx, key, opts...)), want, func(a, b client.Version) bool {
			return a.Timestamp == b.Timestamp && a.Deleted == b.Deleted && string(a.Value) == string(b.Value)
		})
	}
	if !is(nil) {
		t.Fatal("a key that was never written has a history")
	}
	for i := range 30 {
		if write([]byte(strings.Repeat(fmt.Sprint(i%10), i%4*100_000))); i%7 == 0 {
			write(nil)
		}
	}
	if !is(want) || !is(want[:3], client.Limit(3)) || !is(want[9:], client.WithBound(client.At(want[9].Timestamp))) {
		t.Fatal("the history differs from the writes")
	}
	jump := want[0].Timestamp.UnixMillis() + (2 * time.Hour).Milliseconds()
	cluster.Advance(3 * time.Hour)
	until(t, "the history ends with the last value from before the jump", func(context.Context) bool {
		write([]byte("later"))
		return is(want[:1+slices.IndexFunc(want, func(v client.Version) bool { return v.Timestamp.UnixMillis() < jump })])
	})
}
