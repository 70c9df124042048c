package transactions

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	profiles  = flag.String("profiles", "", "a directory in which the benchmarks store the nodes' CPU profiles")
	costTurn  = flag.Duration("turn", 2*time.Second, "the length of a benchmark's turn")
	costTurns = flag.Int("turns", 40, "how many short turns each of two clusters gets in a round")
)

const (
	costRounds     = 3
	costWorkers    = 64
	costKeys       = 10_000
	costPartitions = 8
)

// costMetrics are the counters that BenchmarkCosts sums over the nodes, with their column titles.
var costMetrics = [][2]string{
	{"kvd_log_entries_total", "Log entries"},
	{"kvd_peer_messages_total", "Peer messages"},
	{"kvd_engine_writes_total", "Engine writes"},
	{"go_memstats_mallocs_total", "Allocations"},
}

// operation is one row of a table of costs.
type operation struct {
	name string
	do   func(context.Context) (client.Commit, error)
}

// startWithDefaults starts three nodes with the default sizes.
func startWithDefaults(b *testing.B, flags ...string) *cluster.Cluster {
	small := cluster.SmallFlags
	cluster.SmallFlags = nil
	b.Cleanup(func() { cluster.SmallFlags = small })
	return cluster.Start(b, 3, flags...)
}

func costKey() []byte { return strconv.AppendInt([]byte("key"), rand.Int64N(costKeys), 10) }

// BenchmarkCosts prints the table of docs/benchmarks.md that compares the work of three nodes for a
// put and a transfer between two partitions.
func BenchmarkCosts(b *testing.B) {
	c := startWithDefaults(b, "--leaders", "spread")
	db := c.Client(b).In("costs")
	if err := db.Admin().CreateKeyspace(b.Context(), "costs", client.ByHash(costPartitions)); err != nil {
		b.Fatal(err)
	}
	value := make([]byte, 100)
	printCosts(b, c, []operation{
		{"Put", func(ctx context.Context) (client.Commit, error) { return db.Put(ctx, costKey(), value) }},
		{"Transfer", func(ctx context.Context) (client.Commit, error) {
			from, to := costKey(), costKey()
			for kv.Bucket(from, costPartitions) == kv.Bucket(to, costPartitions) {
				to = costKey()
			}
			return db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
				_, err := tx.GetMany(ctx, from, to)
				tx.Put(from, value)
				tx.Put(to, value)
				return err
			})
		}},
	})
}

// printCosts runs the operations in turns, and compares each with the first, which is a put.
func printCosts(b *testing.B, c *cluster.Cluster, operations []operation) {
	rounds := make([][]map[string]float64, len(operations))
	for round := -1; round < costRounds; round++ { // the first round warms up
		for i, op := range operations {
			if cost := measureCost(b, c, fmt.Sprint(i, "_", round), op.do); round >= 0 {
				rounds[i] = append(rounds[i], cost)
			}
		}
	}
	fmt.Print("| Operation | Per second | Against a put | Server CPU in puts |")
	for _, m := range costMetrics {
		fmt.Printf(" %s |", m[1])
	}
	fmt.Printf("\n|---%s|\n", strings.Repeat("|--:", 3+len(costMetrics)))
	for i, op := range operations {
		sorted := func(metric string, againstPut bool) (all []float64) {
			for round, cost := range rounds[i] {
				if all = append(all, cost[metric]); againstPut {
					all[round] /= rounds[0][round][metric]
				}
			}
			slices.Sort(all)
			return all
		}
		fmt.Printf("| %s | %.0f |", op.name, sorted("rate", false)[costRounds/2])
		for _, metric := range []string{"rate", "process_cpu_seconds_total"} {
			r := sorted(metric, true)
			fmt.Printf(" %.2f (%.2f–%.2f) |", r[costRounds/2], r[0], r[costRounds-1])
		}
		for _, m := range costMetrics {
			fmt.Printf(" %.3g |", sorted(m[0], false)[costRounds/2])
		}
		fmt.Println()
	}
}

// measureCost runs an operation for one turn, and takes CPU profiles if they are requested. It returns
// the increase of each metric per operation, and the operations per second as "rate".
func measureCost(b *testing.B, c *cluster.Cluster, name string, do func(context.Context) (client.Commit, error)) map[string]float64 {
	before := sumMetrics(b, c)
	var profilers sync.WaitGroup
	if *profiles != "" {
		for _, n := range c.Nodes {
			profilers.Go(func() { saveProfile(b, n, name) })
		}
	}
	start := time.Now()
	operations := repeatFor(b, *costTurn, do)
	cost := map[string]float64{"rate": operations / time.Since(start).Seconds()}
	time.Sleep(500 * time.Millisecond) // for the work that follows the responses
	profilers.Wait()
	for metric, after := range sumMetrics(b, c) {
		cost[metric] = (after - before[metric]) / operations
	}
	return cost
}

// repeatFor has all workers repeat an operation for some time, and returns how often it has succeeded.
func repeatFor(b *testing.B, d time.Duration, do func(context.Context) (client.Commit, error)) float64 {
	var workers sync.WaitGroup
	var done atomic.Int64
	start := time.Now()
	for range costWorkers {
		workers.Go(func() {
			for ; time.Since(start) < d; done.Add(1) {
				if _, err := do(b.Context()); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
	return float64(done.Load())
}

// compareCPU prints the CPU time of the second cluster for an operation against that of the first. Each thus pays
// for its own flushes and compactions. Their turns are short, so that the machine's noise affects both alike.
func compareCPU(b *testing.B, clusters [2]*cluster.Cluster, do func(ctx context.Context, cluster int) error) {
	const turn = 250 * time.Millisecond
	cpu := func(i int) float64 { return sumMetrics(b, clusters[i])["process_cpu_seconds_total"] }
	for round := range 1 + costRounds { // the first round warms up
		before := [2]float64{cpu(0), cpu(1)}
		var done [2]float64
		for n := range 2 * *costTurns {
			i := n % 2
			done[i] += repeatFor(b, turn, func(ctx context.Context) (client.Commit, error) { return client.Commit{}, do(ctx, i) })
		}
		first, second := (cpu(0)-before[0])/done[0], (cpu(1)-before[1])/done[1]
		if round > 0 {
			fmt.Printf("round %d: %.0f µs against %.0f µs, or %.2f\n", round, second*1e6, first*1e6, second/first)
		}
	}
}

// saveProfile profiles a node's CPU for one turn.
func saveProfile(b *testing.B, n *cluster.Node, name string) {
	data := adminPage(b, n, fmt.Sprint("/debug/pprof/profile?seconds=", costTurn.Seconds()))
	if err := os.WriteFile(filepath.Join(*profiles, fmt.Sprint(name, "_", n.ID, ".pprof")), data, 0o644); err != nil {
		b.Error(err)
	}
}

// sumMetrics sums each metric over all nodes and labels.
func sumMetrics(b testing.TB, c *cluster.Cluster) map[string]float64 {
	sums := map[string]float64{}
	for _, n := range c.Nodes {
		for line := range strings.Lines(string(adminPage(b, n, "/metrics"))) {
			if fields := strings.Fields(line); len(fields) == 2 {
				name, _, _ := strings.Cut(fields[0], "{")
				v, _ := strconv.ParseFloat(fields[1], 64)
				sums[name] += v
			}
		}
	}
	return sums
}

func adminPage(b testing.TB, n *cluster.Node, path string) []byte {
	r, err := http.Get("http://" + n.Admin + path)
	if err != nil {
		b.Error(err)
		return nil
	}
	defer r.Body.Close()
	data, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != http.StatusOK {
		b.Errorf("%s: %s, %v", path, r.Status, err)
	}
	return data
}
