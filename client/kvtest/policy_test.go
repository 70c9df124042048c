package kvtest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/kv"
)

func succeed(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// One key is overwritten, so nearly all bytes are those of old versions.
func TestQuotaStopsWritesOfOneKeyspace(t *testing.T) {
	const quota = 4 << 20
	c := kvtest.NewCluster(t, 3).Client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	succeed(t, c.Admin().CreateKeyspace(ctx, "other", client.ByRange()), c.Admin().SetQuota(ctx, "default", quota))
	key, value := []byte("k"), make([]byte, 64<<10)
	put := func(c *client.Client) error {
		_, err := c.Put(ctx, key, value)
		return err
	}
	written, err := 0, put(c)
	for ; err == nil && written < 8*quota; err = put(c) {
		written += len(value)
	}
	if !errors.Is(err, client.ErrDiskFull) || !strings.Contains(err.Error(), `keyspace "default"`) || written < quota/2 {
		t.Fatalf("after %d bytes: %v", written, err)
	}
	t.Logf("%d bytes went into a quota of %d", written, quota)
	_, err = c.Delete(ctx, key)
	succeed(t, err, put(c.In("other")), c.Admin().SetQuota(ctx, "default", 0), put(c))
}

func TestExpiryEntriesCountAgainstTheQuota(t *testing.T) {
	c := kvtest.NewCluster(&held.TB{TB: t, Version: kv.VersionSafeDefaults - 1}, 3).Client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	succeed(t, c.Admin().CreateKeyspace(ctx, "other", client.ByRange()))
	const writes, keyBytes = 50, 1000 // each write leaves a version and an entry, and both have the key
	for i := range byte(writes) {
		_, err := c.Put(ctx, append(make([]byte, keyBytes), i), nil, client.WithTTL(time.Hour))
		succeed(t, err)
	}
	succeed(t, c.Admin().SetQuota(ctx, "default", 1<<30), c.Admin().SetQuota(ctx, "other", 1<<30))
	for ; ; time.Sleep(100 * time.Millisecond) {
		all, err := c.Admin().Quotas(ctx)
		succeed(t, err)
		if used := all[0].Bytes; used >= 2*writes*keyBytes && used < 2.5*writes*keyBytes && all[1].Bytes < keyBytes {
			return
		}
	}
}

func TestChangeOfAUserNamesTheNodeThatMissedIt(t *testing.T) {
	cluster := kvtest.NewCluster(t, 3)
	admin := cluster.Client().Admin()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	succeed(t, admin.AddUser(ctx, "app"))
	cluster.Kill(2)
	for {
		u, behind, err := admin.ChangeUser(ctx, kv.UserChange{Action: kv.UserGrant, Name: "app", Verb: kv.VerbAdmin})
		if errors.Is(err, client.ErrAmbiguous) && ctx.Err() == nil {
			continue // it was on its way to that node
		}
		if err != nil || len(u.Grants) != 1 || len(behind) != 1 {
			t.Fatalf("%+v, behind are %v: %v", u, behind, err)
		}
		return
	}
}
