package expiry_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

func put(t *testing.T, c *client.Client, key, value string, opts ...client.WriteOption) client.Commit {
	t.Helper()
	done, err := c.Put(t.Context(), []byte(key), []byte(value), opts...)
	if err != nil {
		t.Fatal(err)
	}
	return done
}

// present reports whether a key is there.
func present(t *testing.T, c *client.Client, key string) bool {
	t.Helper()
	_, err := c.Get(t.Context(), []byte(key))
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		t.Fatal(err)
	}
	return err == nil
}

// patience is longer than anything here takes, and shorter than the time between two looks at a whole shard.
const patience = time.Minute

var eventually = poll.Within(patience).Until

func gone(t *testing.T, c *client.Client, keys ...string) {
	t.Helper()
	for _, k := range keys {
		eventually(t, k+" is gone", func() bool { return !present(t, c, k) })
	}
}

// indexHolds reports whether the index consists of n entries, their locators, and the shards' marks.
func indexHolds(t *testing.T, c *client.Client, n int64) bool {
	t.Helper()
	rows, err := c.In(kv.KeyspaceExpiry).Count(t.Context(), client.All())
	if err != nil {
		t.Fatal(err)
	}
	return rows == 2*n+kv.ExpiryShards
}

// indexVersion is the last cluster version that has the expiry index.
const indexVersion = kv.VersionSafeDefaults - 1

// inBothVersions runs a test on a new cluster, and on one that is held at indexVersion.
func inBothVersions(t *testing.T, test func(t *testing.T, tb testing.TB, indexed bool)) {
	t.Parallel()
	t.Run("native", func(t *testing.T) {
		t.Parallel()
		test(t, t, false)
	})
	t.Run("indexed", func(t *testing.T) {
		t.Parallel()
		test(t, &held.TB{TB: t, Version: indexVersion}, true)
	})
}

func TestExpiry(t *testing.T) { inBothVersions(t, testExpiry) }

func testExpiry(t *testing.T, tb testing.TB, indexed bool) {
	cluster := kvtest.NewCluster(tb, 3)
	c := cluster.Client()
	t.Run("refused", func(t *testing.T) { testRefused(t, c) })
	t.Run("leases", func(t *testing.T) { testLeases(t, c, cluster.Client()) })
	t.Run("keyspaces", func(t *testing.T) { testDropped(t, c) })
	late(t, c, "l/late", indexed)
	t.Run("model", func(t *testing.T) { testModel(t, cluster, c) })
	gone(t, c, "l/late")
	if indexed {
		eventually(t, "the entries that were due or void are gone", func() bool { return indexHolds(t, c, 0) })
		t.Run("lost", func(t *testing.T) { testLost(t, cluster, c) })
	}
	t.Run("jump", func(t *testing.T) { // the client takes the time for an hour earlier than it is
		put(t, c, "jump", "1", client.WithTTL(time.Millisecond))
		gone(t, c, "jump")
		cluster.Advance(time.Hour)
		put(t, c, "jump", "1", client.WithTTL(time.Second))
		gone(t, c, "jump")
	})
	eventually(t, "all entries are gone", func() bool { return !indexed || indexHolds(t, c, 0) })
}

func testRefused(t *testing.T, c *client.Client) {
	for _, d := range []time.Duration{0, -time.Second, kv.TTLMax + 1} {
		if _, err := c.Put(t.Context(), []byte("k"), nil, client.WithTTL(d)); kv.KindOf(err) != kv.Invalid {
			t.Errorf("a time to live of %v: %v", d, err)
		}
	}
	if _, err := c.Delete(t.Context(), []byte("k"), client.WithTTL(time.Second)); kv.KindOf(err) != kv.Invalid {
		t.Errorf("a deletion that expires: %v", err)
	}
	if _, err := c.Put(t.Context(), []byte("k"), nil, client.WithLease(nil)); kv.KindOf(err) != kv.Invalid {
		t.Errorf("no lease: %v", err)
	}
	if _, err := c.Put(t.Context(), []byte("k"), nil, client.WithTTL(time.Second), client.If(client.ValueIs([]byte("x")))); !errors.Is(err, client.ErrCAS) {
		t.Errorf("a condition that does not hold: %v", err)
	}
	if present(t, c, "k") {
		t.Error("what was refused was done")
	}
}

func testLeases(t *testing.T, c, other *client.Client) {
	grant := func(c *client.Client) *client.Lease {
		l, err := c.GrantLease(t.Context(), 5*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	lease, kept := grant(c), grant(other)
	put(t, c, "l/a", "1", client.WithLease(lease))
	put(t, c, "l/b", "1", client.WithLease(lease), client.WithTTL(time.Hour))
	put(t, c, "l/again", "1", client.WithLease(lease))
	put(t, c, "l/again", "2")
	put(t, c, "l/kept", "1", client.WithLease(kept))
	if err := lease.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	gone(t, c, "l/a", "l/b")
	for _, k := range []string{"l/again", "l/kept"} {
		if !present(t, c, k) {
			t.Errorf("%s went, too", k)
		}
	}
	if _, err := c.Put(t.Context(), []byte("late"), nil, client.WithLease(lease)); !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("a put with a lease that has ended: %v", err)
	}
	if err := kept.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	gone(t, c, "l/kept")
}

// late writes a key under a lease that has ended, and was heard of, a moment ago: the client had seen the lease before.
func late(t *testing.T, c *client.Client, key string, indexed bool) {
	t.Helper()
	lease, err := c.GrantLease(t.Context(), 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	put(t, c, "l/before", "1", client.WithLease(lease))
	seen := time.Now()
	if err := lease.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	gone(t, c, "l/before")
	time.Sleep(time.Second) // the shards have been swept
	all, err := c.Admin().Keyspaces(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if !indexed {
		commit(t, c, kv.Write{Kind: kv.WritePut, Key: all[0].FullKey([]byte(key)), Life: kv.LifeChange{
			Mode: kv.LifeSet, Lifetime: kv.Lifetime{Lease: lease.ID()},
		}})
		return
	}
	e := kv.Expiry{Shard: 3, Lease: lease.ID(), ID: kv.TxID{2}, Key: all[0].FullKey([]byte(key))}
	if _, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		tx.Put([]byte(key), nil)
		tx.In(kv.KeyspaceExpiry).Put(e.Encode())
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if time.Since(seen) > kv.RequestTimeoutDefault {
		// The machine stalled, and a write this late is left to the next sweep of the whole shard.
		entry, _ := e.Encode()
		if _, err := c.In(kv.KeyspaceExpiry).Delete(t.Context(), entry); err != nil {
			t.Fatal(err)
		}
		late(t, c, key, indexed)
	}
}

// commit sends writes that the client would not.
func commit(t *testing.T, c *client.Client, writes ...kv.Write) {
	t.Helper()
	call := c.Admin().Router().NewCall()
	defer call.Release()
	call.Commit.Writes = writes
	call.Op = routing.Op{Key: writes[0].Key, Split: true, Request: kv.Request{Commit: &call.Commit}}
	if _, err := call.Do(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// testDropped: keys go with their keyspace, and are no trouble later.
func testDropped(t *testing.T, c *client.Client) {
	for _, s := range []client.Scheme{client.ByRange(), client.ByHash(4)} {
		if err := c.Admin().CreateKeyspace(t.Context(), "short", s); err != nil {
			t.Fatal(err)
		}
		in := c.In("short")
		for i := range 10 {
			put(t, in, fmt.Sprint(i), "1", client.WithTTL(time.Millisecond))
			put(t, in, fmt.Sprint("drop", i), "1", client.WithTTL(3*time.Second))
		}
		gone(t, in, "0", "5", "9")
		if err := c.Admin().DropKeyspace(t.Context(), "short"); err != nil {
			t.Fatal(err)
		}
	}
}

// testLost: entries of clients that took the time for another one and died are found by whoever looks at the whole shard, as each node
// does at first.
func testLost(t *testing.T, cluster *kvtest.Cluster, c *client.Client) {
	all, err := c.Admin().Keyspaces(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for i, ttl := range []time.Duration{time.Second, 6 * time.Second} {
		key := fmt.Sprint("lost", i)
		e := kv.Expiry{Shard: 5, Due: 1, ID: kv.TxID{1}, No: uint32(i), TTL: ttl, Key: all[0].FullKey([]byte(key))}
		if _, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
			tx.Put([]byte(key), nil)
			tx.In(kv.KeyspaceExpiry).Put(e.Encode())
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 {
		cluster.Kill(i)
		cluster.Restart(i)
	}
	gone(t, c, "lost0", "lost1")
}

// model is what one goroutine has written.
type model struct {
	rng  *rand.Rand
	name string
	keys [8]state
}

// state is the newest write of a key.
type state struct {
	value string // "": deleted
	at    client.Timestamp
	ttl   time.Duration // 0: it stays
}

func (m *model) key(i int) []byte { return fmt.Appendf(nil, "%s%d", m.name, i) }

// write writes some keys, in one transaction.
func (m *model) write(ctx context.Context, c *client.Client, n int) error {
	next := m.keys
	changed := m.rng.Perm(len(m.keys))[:1+m.rng.IntN(3)]
	for _, i := range changed {
		switch m.rng.IntN(5) {
		case 0:
			next[i] = state{}
		case 1:
			next[i] = state{value: fmt.Sprint(n)}
		default:
			next[i] = state{value: fmt.Sprint(n), ttl: time.Duration(1+m.rng.IntN(1500)) * time.Millisecond}
		}
	}
	done, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for _, i := range changed {
			switch s := next[i]; {
			case s.value == "":
				tx.Delete(m.key(i))
			case s.ttl == 0:
				tx.Put(m.key(i), []byte(s.value))
			default:
				tx.Put(m.key(i), []byte("overwritten at once"))
				tx.Put(m.key(i), []byte(s.value), client.WithTTL(s.ttl))
			}
		}
		return nil
	})
	for _, i := range changed {
		next[i].at = done.Timestamp
	}
	m.keys = next
	return err
}

// check compares all keys with what was written. One that is gone must have had its time.
func (m *model) check(ctx context.Context, c *client.Client) (left int, err error) {
	err = c.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
		for i, want := range m.keys {
			p, err := s.Get(ctx, m.key(i))
			switch found := err == nil; {
			case err != nil && !errors.Is(err, client.ErrNotFound):
				return err
			case found && (string(p.Value) != want.value || p.Version != want.at):
				return fmt.Errorf("%s is %q of %s, want %+v", m.key(i), p.Value, p.Version, want)
			case found && want.ttl != 0:
				left++
			case !found && want.value != "" && (want.ttl == 0 || s.Timestamp() < want.at+kv.MakeTimestamp(want.ttl.Milliseconds(), 0)):
				return fmt.Errorf("%s is gone at %s, want %+v", m.key(i), s.Timestamp(), want)
			}
		}
		return nil
	})
	return left, err
}

// testModel writes at random while a node dies and comes back.
func testModel(t *testing.T, cluster *kvtest.Cluster, c *client.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var group sync.WaitGroup
	models := make([]*model, 8)
	for i := range models {
		m := &model{rng: rand.New(rand.NewPCG(7, uint64(i))), name: strings.Repeat("m", i+1) + "/"}
		models[i] = m
		group.Go(func() {
			for n, begun := 0, time.Now(); time.Since(begun) < 3*time.Second; n++ {
				err := m.write(ctx, c, n)
				if err == nil {
					_, err = m.check(ctx, c)
				}
				if err != nil {
					t.Error(err)
					return
				}
				time.Sleep(time.Duration(m.rng.IntN(100)) * time.Millisecond)
			}
		})
	}
	time.Sleep(time.Second)
	cluster.Kill(1)
	time.Sleep(time.Second)
	cluster.Restart(1)
	group.Wait()
	for _, m := range models {
		eventually(t, "all that expires is gone", func() bool {
			left, err := m.check(ctx, c)
			if err != nil {
				t.Fatal(err)
			}
			return left == 0
		})
	}
}
