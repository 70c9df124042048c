package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// killed names the stores of three nodes that a release wrote at a cluster version. The last node had
// missed changes of the core, and the other two were killed during transactions.
type killed struct {
	release
	at kv.Version
}

// killedClusters returns one cluster of each release, and those that 0.6.0 held at older versions.
func killedClusters() (all []killed) {
	for _, r := range releases {
		all = append(all, killed{r, r.version})
	}
	return append(all, killed{sixth, 10}, killed{sixth, 11})
}

func (k killed) path(suffix string) string { return k.file(fmt.Sprint("killed", k.at, suffix)) }

// thirds are the prefixes of the three keys of a transaction, each in its own partition.
var thirds = []string{"a", "h", "q"}

// TestKilledClustersOfReleasesOpenWhole starts this tree on all three stores at once. The lagging node
// then applies entries that the release applied on the others, and must reach the same state.
func TestKilledClustersOfReleasesOpenWhole(t *testing.T) {
	t.Parallel()
	for _, k := range killedClusters() {
		t.Run(fmt.Sprint(k.name(), "-", k.at), func(t *testing.T) {
			t.Parallel()
			k.open(t, func(c *cluster.Cluster) {
				checkAnswers(t, c, nil, k.path(".txt"))
				checkTransactions(t, c, k)
				c.Check(t)
			})
		})
	}
}

// open starts the cluster, and calls use once it has the newest version.
func (k killed) open(t *testing.T, use func(*cluster.Cluster)) {
	// The stores name each other's old ports, which another test may be using by now.
	c := cluster.NewIsolated(t, 3, "--compare-interval", "off") // a repair would hide a difference
	c.Entrance = ""                                             // kvcli runs inside the nodes' network
	must(t, unpack(k.path(".tar.gz"), c.Dir))
	c.Inside(func() {
		c.Restart(t)
		c.WaitHealthy(t)
		reachesVersion(t, c, kv.VersionNewest)
		use(c)
	})
}

// checkTransactions checks that each transaction is whole or absent, that the acknowledged ones are
// whole, and that no lock remains.
func checkTransactions(t *testing.T, c *cluster.Cluster, k killed) {
	parts := map[string]int{}
	for _, key := range strings.Fields(c.MustCLI(t, "--keyspace", "thirds", "scan", "--keys-only", "-o", "raw")) {
		parts[key[1:]]++
	}
	acknowledged, err := os.ReadFile(k.path(".acknowledged"))
	must(t, err)
	for _, id := range slices.Concat(strings.Fields(string(acknowledged)), slices.Sorted(maps.Keys(parts))) {
		if parts[id] != len(thirds) {
			t.Errorf("transaction %s has %d of its keys", id, parts[id])
		}
	}
	t.Logf("%d transactions are whole, and %d were acknowledged", len(parts), len(strings.Fields(string(acknowledged))))
	c.Eventually(t, "the locks end", func() error {
		if locks := c.MustCLI(t, "--keyspace", "thirds", "locks"); locks != "" {
			return errors.New(locks)
		}
		return nil
	})
}

// TestWriteKilled has a release write the stores of its killed clusters.
func TestWriteKilled(t *testing.T) {
	r := releaseToWrite(t, first)
	for _, k := range killedClusters() {
		if k.release == r {
			t.Run(fmt.Sprint(k.at), k.write)
		}
	}
}

func (k killed) write(t *testing.T) {
	c := cluster.New(t, 3)
	if k.at < k.version {
		c.SetFlags(holdAt(k.at)...)
	}
	c.Binaries = cluster.BuildReleased(t, k.commit)
	c.Restart(t)
	c.WaitHealthy(t)
	if k.release != first { // its status has no version
		reachesVersion(t, c, k.at)
	}
	c.MustCLI(t, "keyspace", "create", "thirds", "--split-at", "g,p")
	c.MustCLI(t, "keyspace", "create", "gone")
	run(t, c, "default", "put a first\nput z last\n")
	if k.at >= second.version {
		c.MustCLI(t, "lease", "grant", "1h")
	}
	c.WaitHealthy(t)

	lagging, running := c.Nodes[2], c.Nodes[:2]
	lead(t, c, running[0], "(system)", "default", "thirds", "gone", kv.KeyspaceLeases)
	lagging.Kill(t)
	k.changeCore(t, c)
	saveAnswers(t, c, nil, k.path(".txt"), "export")
	// A clean stop flushes the engine. These nodes would otherwise apply the same entries again.
	for _, n := range running {
		n.Stop(t)
	}
	for _, n := range running {
		n.Launch(t)
	}
	for _, n := range running {
		n.WaitReady(t)
	}

	acknowledged := commitUntilKilled(t, c)
	must(t, os.WriteFile(k.path(".acknowledged"), []byte(strings.Join(acknowledged, " ")+"\n"), 0o644))
	for _, n := range c.Nodes {
		must(t, os.Remove(n.Data+".log"))
	}
	must(t, pack(c.Dir, k.path(".tar.gz")))
}

// changeCore makes the changes whose effect on the core depends on the cluster version.
func (k killed) changeCore(t *testing.T, c *cluster.Cluster) {
	c.MustCLI(t, "keyspace", "drop", "gone", "--yes")
	if k.at >= second.version {
		c.MustCLI(t, "split", "m")
	}
	if k.at >= third.version {
		follower := follow(t, c, filepath.Join(t.TempDir(), destination))
		awaitRestorable(t, c)
		follower.Kill()
	}
	if k.at >= second.version && k.at < sixth.version {
		must(t, c.Client(t).Admin().DropKeyspace(t.Context(), kv.KeyspaceLeases))
	}
	c.MustCLI(t, "put", "missed", "by the last node")
}

// commitUntilKilled kills the nodes while many transactions over three partitions are in flight. It
// returns those that were acknowledged.
func commitUntilKilled(t *testing.T, c *cluster.Cluster) (acknowledged []string) {
	const workers, enough = 24, 60
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	db, reached := c.Client(t).In("thirds"), make(chan struct{})
	var (
		next  atomic.Int64
		mu    sync.Mutex
		group sync.WaitGroup
	)
	for range workers {
		group.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(rand.N(5 * time.Millisecond)) // workers in step would all be in the same phase
				id := fmt.Sprint(next.Add(1))
				_, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
					for _, third := range thirds {
						tx.Put([]byte(third+id), []byte(id))
					}
					return nil
				})
				mu.Lock()
				if err == nil {
					if acknowledged = append(acknowledged, id); len(acknowledged) == enough {
						close(reached)
					}
				}
				mu.Unlock()
			}
		})
	}
	select {
	case <-reached:
		time.Sleep(3 * time.Millisecond) // few are unfinished right after a response
	case <-ctx.Done():
		t.Error("too few transactions were committed")
	}
	c.KillAll(t)
	cancel()
	group.Wait()
	return acknowledged
}
