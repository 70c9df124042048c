package backup

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// A backup process follows a node from release 0.6.0 through a held upgrade to cluster version 13. Both
// releases then restore the ends of both chains, with every TTL and lease.
func TestContinuousBackupAcrossTheConversion(t *testing.T) {
	t.Parallel()
	released := cluster.BuildReleased(t, cluster.SixthRelease)
	startWith := func(c *cluster.Cluster, kvd string, flags ...string) *cluster.Cluster {
		if c.Nodes[0].Running() {
			c.KillAll(t)
		}
		c.SetFlags(flags...)
		c.Nodes[0].KVD = kvd
		c.Restart(t)
		c.WaitHealthy(t)
		return c
	}
	c, dest := startWith(cluster.New(t, 1), released.KVD), filepath.Join(t.TempDir(), "log")
	db := c.Client(t)
	lease, err := db.GrantLease(t.Context(), time.Hour)
	must(t, err)
	var ends []time.Time // of the keys timed0, timed1 and so on
	write := func() {
		key := fmt.Append(nil, "timed", len(ends))
		c.Eventually(t, "keys are written", func() error {
			if _, err := db.Put(t.Context(), fmt.Append(nil, "leased", len(ends)), nil, client.WithLease(lease)); err != nil {
				return err
			}
			_, err := db.Put(t.Context(), key, nil, client.WithTTL(time.Hour))
			return err
		})
		end, _, err := db.ExpiresAt(t.Context(), key)
		must(t, err)
		ends = append(ends, end)
	}
	write()
	follower := start(t, command(t, c, "backup", "--follow", dest))
	awaitRestorable(t, c)
	write()
	startWith(c, c.Binaries.KVD, "--cluster-version-max", "12")
	write()
	awaitRestorable(t, c)
	indexed := len(ends)
	startWith(c, c.Binaries.KVD)
	eventually(t, "the version advances", func() bool {
		now, err := db.Admin().Topology(t.Context(), "")
		return err == nil && now.Version >= kv.VersionSafeDefaults
	})
	write()
	awaitRestorable(t, c)
	write() // only the log has these
	if code := endWith(follower, syscall.SIGTERM); code != 0 {
		t.Fatalf("the backup process ends with code %d", code)
	}

	intervals := strings.Split(strings.TrimSpace(c.MustCLI(t, "backup", "list", dest, "-o", "jsonl")), "\n")
	if len(intervals) != 2 {
		t.Fatalf("the restorable intervals are %q", intervals)
	}
	for i, ends := range [][]time.Time{ends[:indexed], ends} {
		var interval struct{ To string }
		must(t, json.Unmarshal([]byte(intervals[i]), &interval))
		for name, programs := range map[string]cluster.Binaries{
			"0.6.0": released, "this tree": c.Binaries, "this tree into 0.6.0": {KVD: released.KVD, KVCLI: c.Binaries.KVCLI},
		} {
			to := startWith(cluster.New(t, 1), programs.KVD)
			r := cluster.Run(t, nil, programs.KVCLI, "--target", to.Target(), "restore", dest, "--at", interval.To)
			if r.Code != 0 {
				t.Fatal(r)
			}
			checkLifetimes(t, fmt.Sprint("chain ", i+1, ", restored by ", name), to.Client(t), ends, lease.ID())
			to.KillAll(t)
		}
	}
}

func checkLifetimes(t *testing.T, what string, db *client.Client, ends []time.Time, lease client.LeaseID) {
	for i, want := range ends {
		// An index entry counts from its commit, which follows the calculation of its TTL.
		got, _, err := db.ExpiresAt(t.Context(), fmt.Append(nil, "timed", i))
		if err != nil || got.Sub(want).Abs() > time.Minute {
			t.Errorf("%s: key %d expires at %v, want %v: %v", what, i, got, want, err)
		}
	}
	leased := func() int {
		n, err := db.Count(t.Context(), client.Prefix([]byte("leased")))
		must(t, err)
		return int(n)
	}
	if n := leased(); n != len(ends) {
		t.Errorf("%s: %d of %d leased keys exist", what, n, len(ends))
	}
	must(t, db.RevokeLease(t.Context(), lease))
	eventually(t, what+": the keys end with their lease", func() bool { return leased() == 0 })
}
