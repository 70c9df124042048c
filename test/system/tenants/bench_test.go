package tenants

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const (
	rounds = 3
	turn   = 3 * time.Second
)

// BenchmarkNeighbor prints the latency of one user's puts beside another that offers ten times its limit.
func BenchmarkNeighbor(b *testing.B) {
	const limit = 1000
	w := newWorld(b, 3)
	w.addUser("loud")
	w.addUser("quiet")
	quiet := w.connect("go", "quiet", 0)
	for range rounds {
		for _, c := range []struct {
			offered int
			limit   string
		}{{0, "none"}, {10 * limit, "none"}, {10 * limit, fmt.Sprint(limit)}} {
			w.cli("user", "limit", "loud", "--requests", c.limit)
			stop, began := w.floodFromProcess("loud", c.offered), time.Now()
			time.Sleep(time.Second) // the burst
			var took []time.Duration
			for ; time.Since(began) < time.Second+turn; time.Sleep(time.Millisecond) {
				sent := time.Now()
				w.must(quiet(b.Context(), "quiet"))
				took = append(took, time.Since(sent))
			}
			seconds := time.Since(began).Seconds()
			slices.Sort(took)
			fmt.Printf("offered %d/s, limit %s: %.0f/s succeed; the neighbor has p50 %v, p99 %v\n", c.offered, c.limit, float64(stop())/seconds, took[len(took)/2], took[len(took)*99/100])
		}
	}
}
