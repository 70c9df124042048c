package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

// tenantKeyBytes is the length of the keys of fillTenant, with a prefix of two bytes.
const tenantKeyBytes = 8

// fillTenant writes n keys with values that compress well.
func fillTenant(t *testing.T, c *client.Client, prefix string, n, valueBytes int) {
	t.Helper()
	const batch = 5000
	for first := 0; first < n; first += batch {
		_, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
			for i := first; i < min(first+batch, n); i++ {
				tx.Put(fmt.Appendf(nil, "%s%06d", prefix, i), make([]byte, valueBytes))
			}
			return nil
		})
		succeed(t, err)
	}
}

func sizeOf(t *testing.T, c *client.Client, prefix string) client.Size {
	t.Helper()
	size, err := c.EstimateSize(t.Context(), client.Prefix([]byte(prefix)))
	succeed(t, err)
	return size
}

func TestSmallTenantsAreMeasuredExactly(t *testing.T) {
	t.Parallel()
	root := kvtest.NewServer(t).Client()
	succeed(t, root.Admin().CreateKeyspace(t.Context(), "hash", client.ByHash(3)))
	succeed(t, root.Admin().CreateKeyspace(t.Context(), "range", client.ByRange([]byte("b/000020"))))
	for _, c := range []*client.Client{root.In("hash"), root.In("range")} {
		fillTenant(t, c, "a/", 100, 500)
		fillTenant(t, c, "b/", 41, 100)
		fillTenant(t, c, "b/", 10, 0)
		_, err := c.Delete(t.Context(), []byte("b/000040"))
		succeed(t, err)
		if got, want := sizeOf(t, c, "b/"), (client.Size{Keys: 40, Bytes: 40*tenantKeyBytes + 30*100}); got != want {
			t.Errorf("%s: got %+v, want %+v", c.Keyspace(), got, want)
		}
		if got := sizeOf(t, c, "c/"); got != (client.Size{}) {
			t.Errorf("%s: an empty range has %+v", c.Keyspace(), got)
		}
	}
}

func TestLargeTenantsAreSampled(t *testing.T) {
	t.Parallel()
	const keys = 70_000
	c := kvtest.NewSplittingCluster(t, 1, 12<<20).Client() // with a sample for every 100,000 bytes
	fillTenant(t, c, "a/", 40, 10)
	fillTenant(t, c, "b/", keys, 70)
	var size client.Size
	poll.Until(t, "the samples cover the partition", func() bool {
		size = sizeOf(t, c, "b/")
		return size.Sampled
	})
	if math.Abs(float64(size.Keys)/keys-1) > 0.2 || math.Abs(float64(size.Bytes)/float64(size.Keys)-78) > 0.5 {
		t.Errorf("%d keys of 78 bytes have the size %+v", keys, size)
	}
	if got, want := sizeOf(t, c, "a/"), (client.Size{Keys: 40, Bytes: 40 * 18}); got != want {
		t.Errorf("its neighbor has %+v, want %+v", got, want)
	}
	n, err := c.DeleteInBatches(t.Context(), client.Range{Start: []byte("b/000100")}, nil)
	if n != keys-100 || err != nil {
		t.Fatalf("deleted %d keys: %v", n, err)
	}
	if got, want := sizeOf(t, c, "b/"), (client.Size{Keys: 100, Bytes: 100 * 78}); got != want {
		t.Errorf("after the deletion, it has %+v, want %+v", got, want)
	}
}

func TestTenantsNeedTheirGrants(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), kvtest.NewSecureCluster(t, 1)
	root := cluster.Client()
	fillTenant(t, root, "a/", 3, 1)
	fillTenant(t, root, "b/", 3, 1)
	a, b := client.Prefix([]byte("a/")), client.Prefix([]byte("b/"))
	succeed(t, root.Admin().AddUser(ctx, "app"))
	succeed(t, root.Admin().Grant(ctx, "app", client.Grant{Verb: client.VerbWrite, Keyspace: "default", Prefix: a.Start}))
	app := cluster.Client(client.WithCerts(cluster.Certs("app")))
	for _, r := range []client.Range{b, client.All()} {
		_, measuring := app.EstimateSize(ctx, r)
		_, deleting := app.DeleteInBatches(ctx, r, nil)
		if !errors.Is(measuring, client.ErrDenied) || !errors.Is(deleting, client.ErrDenied) {
			t.Errorf("%q: %v, and %v", r, measuring, deleting)
		}
	}
	before := sizeOf(t, app, "a/")
	n, err := app.DeleteInBatches(ctx, a, nil)
	if left := sizeOf(t, root, ""); before.Keys != 3 || n != 3 || err != nil || left.Keys != 3 {
		t.Errorf("deleted %d keys of %+v, and left %+v: %v", n, before, left, err)
	}
}

func TestDeletionOutlastsItsNode(t *testing.T) {
	t.Parallel()
	cluster := kvtest.NewCluster(t, 3)
	c := cluster.Client()
	fillTenant(t, c, "a/", 9000, 1)
	cluster.MoveLeader(client.KeyspaceDefault, []byte("a/"), 2)
	var reports []int64
	_, err := c.DeleteInBatches(t.Context(), client.Prefix([]byte("a/")), func(n int64, _ client.Range) {
		if reports = append(reports, n); len(reports) == 1 {
			cluster.Kill(2)
		}
	})
	if left := sizeOf(t, c, "a/"); err != nil || left.Keys != 0 || !slices.Equal(reports, []int64{4096, 8192, 9000}) {
		t.Errorf("the progress was %v, and %+v is left: %v", reports, left, err)
	}
}

func TestTenantsBeforeTheUpgrade(t *testing.T) {
	t.Parallel()
	c := kvtest.NewServer(&held.TB{TB: t, Version: kv.VersionSafeDefaults - 1}).Client()
	fillTenant(t, c, "a/", 3, 1)
	if _, err := c.EstimateSize(t.Context(), client.All()); kv.KindOf(err) != kv.Invalid {
		t.Errorf("the estimate was not refused: %v", err)
	}
	if n, err := c.DeleteInBatches(t.Context(), client.All(), nil); n != 3 || err != nil {
		t.Errorf("deleted %d keys: %v", n, err)
	}
}
