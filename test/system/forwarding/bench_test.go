package forwarding

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// BenchmarkRelay runs kvcli bench with 64 workers on three paths to the leader: directly, through a port
// that is forwarded to the leader's node, and through a port that is forwarded to another node, which
// relays. An iteration is one round of all paths, and the results are medians: use -benchtime 3x.
func BenchmarkRelay(b *testing.B) {
	for _, secure := range []bool{false, true} {
		b.Run(fmt.Sprint("tls=", secure), func(b *testing.B) {
			c := start(b, secure, "--leaders", "spread", "--memtable-bytes", "64MiB", "--log-segment-bytes", "64MiB", "--log-keep-bytes", "256MiB")
			for _, workload := range []string{"get", "put"} {
				b.Run(workload, func(b *testing.B) { comparePaths(b, c, workload) })
			}
		})
	}
}

func comparePaths(b *testing.B, c *cluster.Cluster, workload string) {
	leader := func() int {
		p, err := c.Client(b).Admin().Locate(b.Context(), []byte("k"))
		must(b, err)
		return slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == p.Leader })
	}
	rates := map[string][]float64{}
	measure := func(path, target string) {
		var result struct {
			Total struct {
				Rate   float64 `json:"ops_per_second"`
				Errors int
			}
		}
		out := c.MustCLI(b, "--target", target, "-o", "json", "bench", "run", "--workload", workload, "--keys", "1000", "--duration", "1s", "--warmup", "100ms")
		if must(b, json.Unmarshal([]byte(out), &result)); result.Total.Errors > 0 || result.Total.Rate == 0 {
			b.Fatal(out)
		}
		rates[path] = append(rates[path], result.Total.Rate)
	}
	// The balancer leaves a leader alone for a minute after an operator has moved it.
	at := (leader() + 1) % len(c.Nodes)
	c.MoveLeader(b, "2", c.Nodes[at]) // the partition of the keyspace default
	forwarded, _ := c.Forward(b, anyPort, c.Nodes[at])
	relayed, _ := c.Forward(b, anyPort, c.Nodes[(at+1)%len(c.Nodes)])
	for b.Loop() {
		c.Inside(func() { measure("direct", c.Target()) })
		measure("forwarded", forwarded)
		measure("relayed", relayed)
	}
	if leader() != at {
		b.Fatal("the leader has moved, so the paths were not the intended ones")
	}
	median := func(path string) float64 { return slices.Sorted(slices.Values(rates[path]))[b.N/2] }
	for path := range rates {
		b.ReportMetric(median(path), path+"-ops/s")
	}
	b.ReportMetric(median("relayed")/median("direct"), "relayed/direct")
	b.ReportMetric(0, "ns/op")
	b.Logf("rounds: %.0f directly, %.0f forwarded, %.0f relayed", rates["direct"], rates["forwarded"], rates["relayed"])
}
