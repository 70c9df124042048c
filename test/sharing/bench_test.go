package sharing

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/cluster"
)

var baseline = flag.String("baseline", "", "a kvd without the meter, for BenchmarkCost")

const (
	rounds = 3
	turn   = 3 * time.Second
	// The clusters alternate within a round, because the machine changes its speed within seconds.
	slicesPerTurn = 6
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

// BenchmarkCost prints the rates of 64 workers with the meter and with the audit log, against the first
// cluster in the same round.
func BenchmarkCost(b *testing.B) {
	names := []string{"baseline", "meter", "audit log"}
	if *baseline == "" {
		names = names[1:]
	}
	var clients []*client.Client
	for _, name := range names {
		c := cluster.New(b, 3)
		for _, n := range c.Nodes {
			if name == "baseline" {
				n.KVD = *baseline
			}
		}
		if name == "audit log" {
			c.Audit()
		}
		c.Restart(b)
		clients = append(clients, c.Client(b))
	}
	for _, op := range []string{"puts", "gets"} {
		for round := range 1 + rounds { // the first warms up
			rates := make([]float64, len(clients))
			for range slicesPerTurn {
				for i, c := range clients {
					rates[i] += rate(b, c, op) / slicesPerTurn
				}
			}
			for i := 0; round > 0 && i < len(rates); i++ {
				fmt.Printf("%s, %s: %.0f/s, %.2f\n", op, names[i], rates[i], rates[i]/rates[0])
			}
		}
	}
}

func rate(b *testing.B, c *client.Client, op string) float64 {
	var workers sync.WaitGroup
	var done atomic.Int64
	began, value := time.Now(), make([]byte, 100)
	for range 64 {
		workers.Go(func() {
			for err := error(nil); time.Since(began) < turn/slicesPerTurn; {
				if key := fmt.Append(nil, "key/", done.Add(1)%1000); op == "puts" {
					_, err = c.Put(b.Context(), key, value)
				} else {
					_, err = c.Get(b.Context(), key)
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
	return float64(done.Load()) / time.Since(began).Seconds()
}
