package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/tuple"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// runMain makes the test binary act as the example.
const runMain = "OUTBOX_RUN_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(runMain) != "" {
		main()
		return
	}
	m.Run()
}

func example(c *cluster.Cluster, args ...string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], append([]string{c.Target()}, args...)...)
	cmd.Env = append(cluster.Environment(), runMain+"=1")
	return cmd
}

func count(t *testing.T, db *client.Client, keys tuple.Subspace) int64 {
	t.Helper()
	n, err := db.Count(t.Context(), keys.Range())
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// keepOrdering places one order for each of ever more customers, until stop is called.
func keepOrdering(t *testing.T, db *client.Client) (stop func()) {
	var stopped atomic.Bool
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			for i := 0; !stopped.Load(); i++ {
				if err := placeOrder(t.Context(), db, fmt.Sprint(w, "-", i)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return func() {
		stopped.Store(true)
		writers.Wait()
	}
}

func TestEachEventOnceThroughKillsAndARestore(t *testing.T) {
	testenv.Long(t)
	old, dir := cluster.Start(t, 3), filepath.Join(t.TempDir(), "backup")
	db := old.Client(t)
	stop := keepOrdering(t, db)
	defer stop()
	for range 3 {
		before := count(t, db, points)
		consumers := []*cluster.Daemon{cluster.StartDaemon(t, example(old, "consume")), cluster.StartDaemon(t, example(old, "consume"))}
		poll.Until(t, "the consumers advance", func() bool { return count(t, db, points) > before+2*batchEvents })
		for _, c := range consumers {
			c.Kill()
		}
	}
	poll.Until(t, "a backlog builds up", func() bool { return count(t, db, orders) > count(t, db, points)+3*batchEvents })
	placed := count(t, db, orders)
	old.MustCLI(t, "backup", dir)
	stop()
	old.KillAll(t)

	restored := cluster.Start(t, 1)
	restored.MustCLI(t, "restore", dir)
	db = restored.Client(t)
	saved, processed := count(t, db, orders), count(t, db, points)
	if saved < placed || processed >= saved {
		t.Fatalf("the backup has %d of %d orders, of which %d are processed", saved, placed, processed)
	}
	cluster.StartDaemon(t, example(restored, "consume"))
	poll.Until(t, "the backlog is processed", func() bool { return count(t, db, points) == saved })
	if out, err := example(restored, "order", "newcomer").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	poll.Until(t, "a new event is processed", func() bool { return count(t, db, points) == saved+1 })
	for p, err := range db.Scan(t.Context(), points.Range()) {
		if err != nil || string(p.Value) != "1" {
			t.Fatalf("%q is %q: %v", p.Key, p.Value, err)
		}
	}
	t.Logf("the backup had %d events, of which %d were processed", saved, processed)
}
