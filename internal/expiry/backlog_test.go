package expiry_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/kv"
)

// While a partition deletes a backlog, reads that begin in another one neither return its keys nor fail.
func TestReadsOfSeveralPartitionsWaitForABacklog(t *testing.T) {
	cluster := kvtest.NewServer(t)
	c := cluster.Client()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	must(c.Admin().Split(ctx, []byte("m")))(t)
	put(t, c, "a", "stays")
	for batch := range 10 {
		must(c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for i := range 2000 {
				tx.Put(fmt.Appendf(nil, "n%05d", batch*2000+i), nil, client.WithTTL(10*time.Minute))
			}
			return nil
		}))(t)
	}
	cluster.Advance(30 * time.Minute)
	gone(t, c, "n19999")

	pairs, err := c.GetMany(ctx, [][]byte{[]byte("a"), []byte("n19998")}, client.WithExpiry())
	if err != nil || pairs[1].Version != 0 {
		t.Errorf("GetMany: %v, %v", pairs, err)
	}
	must(0, c.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
		for p, err := range s.Scan(ctx, client.All(), client.Limit(50)) {
			if err != nil || string(p.Key) != "a" {
				return fmt.Errorf("the scan returned %q, %w", p.Key, err)
			}
		}
		return nil
	}))(t)
}

// Only the expiry of its keys can bring a keyspace below its quota, and that needs the conversion.
func TestFullKeyspaceIsConverted(t *testing.T) {
	t.Parallel()
	tb := &held.TB{TB: t, Version: indexVersion}
	cluster := kvtest.NewServer(tb)
	c, ctx := cluster.Client(), t.Context()
	var last client.Commit
	for i := range 20 {
		last = put(t, c, fmt.Sprint(i), string(make([]byte, 100_000)), client.WithTTL(time.Hour))
	}
	must(0, c.Admin().SetQuota(ctx, "default", 1<<20))(t)
	eventually(t, "the quota is reached", func() bool {
		_, err := c.Put(ctx, []byte("more"), nil)
		return kv.KindOf(err) == kv.DiskFull
	})
	tb.Version = kv.VersionSafeDefaults
	cluster.Kill(0)
	cluster.Restart(0)
	eventually(t, "the index is converted", func() bool { return c.Admin().Router().LifetimesFrom("") != 0 })
	expires(t, c, "19", end(last, time.Hour))
}

// Additions keep the lifetimes that are still in the index, also if the client's map is older than the upgrade.
func TestAdditionsKeepLifetimesDuringTheConversion(t *testing.T) {
	t.Parallel()
	tb := &held.TB{TB: t, Version: indexVersion}
	tb.Stalled.Store(true)
	cluster := kvtest.NewServer(tb)
	c, single, inTx, ctx := cluster.Client(), cluster.Client(), cluster.Client(), t.Context()
	ends := map[string]int64{"permanent": 0}
	put(t, c, "permanent", "1")
	for _, key := range []string{"single", "transaction", "ended", "at 12"} {
		ends[key] = end(put(t, c, key, "1", client.WithTTL(time.Hour)), time.Hour)
	}
	add := func(c *client.Client, key string, want int64, opts ...client.WriteOption) {
		t.Helper()
		if sum, _, err := c.Add(ctx, []byte(key), 1, opts...); err != nil || sum != want {
			t.Fatalf("the sum of %s is %d, %v; want %d", key, sum, err, want)
		}
	}
	add(c, "at 12", 2)
	ends["at 12"] = 0

	tb.Version = kv.VersionSafeDefaults
	cluster.Kill(0)
	cluster.Restart(0)
	r := c.Admin().Router()
	eventually(t, "the version advances", func() bool {
		return r.Refresh(ctx, "") == nil && r.ClusterVersion() > indexVersion
	})
	add(single, "single", 2)
	add(single, "single", 3, client.If(client.AtLeast(2)))
	add(single, "permanent", 2)
	add(single, "new", 1)
	add(single, "ended", 2, client.NoTTL())
	ends["new"], ends["ended"] = 0, 0
	if _, _, err := single.Add(ctx, []byte("single"), 1, client.If(client.AtMost(2))); !errors.Is(err, client.ErrCAS) {
		t.Errorf("a condition that does not hold: %v", err)
	}
	must(inTx.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Add([]byte("transaction"), 1)
		return nil
	}))(t)
	if r.Refresh(ctx, "") != nil || r.LifetimesFrom("") != 0 {
		t.Fatal("the conversion has not stalled")
	}

	tb.Stalled.Store(false)
	eventually(t, "the index is converted", func() bool { return r.LifetimesFrom("") != 0 })
	for key, want := range ends {
		expires(t, c, key, want)
	}
}
