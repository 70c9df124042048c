package clocks

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// restartWithClocks stops all nodes, and starts them with clocks that are off.
func restartWithClocks(t *testing.T, c *cluster.Cluster, off ...time.Duration) {
	t.Helper()
	c.KillAll(t)
	for i, n := range c.Nodes {
		setClock(t, n, off[i])
	}
	c.Restart(t)
}

// undecided checks that a key is neither served, used by a write, nor reported as absent. Its value is 1.
func undecided(t *testing.T, c *cluster.Cluster, db *client.Client, key string) {
	t.Helper()
	for name, read := range map[string]func(context.Context) error{
		"add": func(ctx context.Context) error { _, _, err := db.Add(ctx, []byte(key), 1); return err },
		"conditional put": func(ctx context.Context) error {
			_, err := db.Put(ctx, []byte(key), nil, client.If(client.ValueIs([]byte("1"))))
			return err
		},
		"get":   func(ctx context.Context) error { _, err := db.Get(ctx, []byte(key)); return err },
		"count": func(ctx context.Context) error { _, err := db.Count(ctx, client.Prefix([]byte(key))); return err },
	} {
		c.Eventually(t, "a "+name+" names the outage", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err := read(ctx)
			// A write that is in flight at its deadline is ambiguous.
			if kind := kv.KindOf(err); kind != kv.Unavailable && kind != kv.Timeout && kind != kv.Ambiguous {
				t.Fatalf("a %s of %s returns the error %v", name, key, err)
			}
			if strings.Contains(err.Error(), "may have expired") {
				return nil
			}
			return err
		})
	}
}

// TestClocksAheadAtStart starts a cluster with clocks that are a year ahead, and then corrects them.
func TestClocksAheadAtStart(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	c := startWithClocks(t, 0, 0, 0)
	c.WaitHealthy(t)
	for key, ttl := range map[string]string{"month": "720h", "renewed": "720h", "decade": "87600h"} {
		c.MustCLI(t, "put", key, "1", "--ttl", ttl)
	}
	c.MustCLI(t, "put", "permanent", "x")
	restartWithClocks(t, c, year, year, year)
	db := c.Client(t)
	undecided(t, c, db, "month")
	reports(t, c, "the wall clocks show an outage of 8760h")
	c.MustCLI(t, "put", "renewed", "2", "--ttl", "1h")
	if r := c.CLI(t, "export", "renewed"); r.Code == 0 || !strings.Contains(r.Stderr, "length of an outage") {
		t.Errorf("an export has guessed an expiry time: %v", r)
	}
	c.MustCLI(t, "add", "renewed", "1")
	for _, key := range []string{"permanent", "decade", "renewed"} {
		c.MustCLI(t, "get", key)
	}
	saved := filepath.Join(t.TempDir(), "backup")
	backup := c.StartCLI(t, "backup", saved, "--retry-for", "1s")
	c.MustCLI(t, "put", "brief", "x", "--ttl", "1s")
	gone(t, c, db, "brief")

	for _, n := range c.Nodes {
		setClock(t, n, 0)
	}
	c.Eventually(t, "cluster time is verified", func() error {
		s, err := c.Status(t)
		if err == nil && !s.Healthy {
			err = errors.New(strings.Join(s.Unhealthy, "; "))
		}
		return err
	})
	put(t, c, db, "k", "v")
	c.MustCLI(t, "get", "month")

	if r := backup(); r.Code != 0 {
		t.Fatalf("the backup that began in the doubt: %v", r)
	}
	c.MustCLI(t, "restore", saved, "--keyspace", "default", "--as", "copy")
	c.MustCLI(t, "get", "month", "--keyspace", "copy")
}

// TestWeekOfOutage stops a node for a week. The outage is accepted only after five minutes, which the
// scenario time-week of the simulator covers.
func TestWeekOfOutage(t *testing.T) {
	t.Parallel()
	const week = 7 * 24 * time.Hour
	c := startWithClocks(t, -2*week)
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "day", "1", "--ttl", "24h")
	c.MustCLI(t, "put", "month", "x", "--ttl", "720h")
	for range 2 { // the doubt survives a restart
		restartWithClocks(t, c, -week)
		undecided(t, c, c.Client(t), "day")
		c.MustCLI(t, "get", "month")
		reports(t, c, "the wall clocks show an outage of 168h")
	}

	// A second outage counts toward the keys that were written in the doubt.
	c.MustCLI(t, "put", "hour", "1", "--ttl", "1h")
	c.MustCLI(t, "put", "fresh", "1", "--ttl", "24h")
	if out := c.MustCLI(t, "ttl", "fresh", "-o", "table"); !strings.Contains(out, "23h5") && !strings.Contains(out, "24h0") {
		t.Errorf("a day is left, but kvcli ttl prints %s", out)
	}
	restartWithClocks(t, c, -week+2*time.Hour)
	undecided(t, c, c.Client(t), "hour")
	c.MustCLI(t, "get", "fresh")
}
