package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// flooded is a cluster of three equal nodes whose clients offer a fixed load, whatever is served. A
// node refuses the requests for which it has no CPU time, and reports only the others as work. The
// first partition is the core, and node 1 leads it.
type flooded struct {
	*loaded
	offered float64    // leader's work for each data partition, in CPUs
	port    float64    // CPUs that node 1 spends on refusals at its gRPC and HTTP ports
	drift   [3]float64 // deviation of each node's speed
	served  [3]float64 // leader's work that each node admits, in CPUs
	history []averaged // parallel to Partitions
}

// averaged is a partition's work as the core smooths it.
type averaged struct {
	work      float64
	leader    kv.NodeID
	heldUntil int
}

// newFlooded returns a cluster whose leaders are spread over the first nodes, and whose clients offer
// a multiple of its peak.
func newFlooded(t *testing.T, seed uint64, leading int, times float64) *flooded {
	const partitions = 48
	c := &flooded{loaded: newLoaded(t, seed, 3, 3, 1+partitions), history: make([]averaged, 1+partitions)}
	c.Partitions[0].Descriptor.Partition = kv.SystemPartition
	c.measure, c.Gather, c.LoadMovesMax, c.SplitsMax = c.openLoop, true, 4, 0
	c.offered = times * c.peak() / partitions
	for i := range c.Partitions {
		c.Partitions[i].Leader = kv.NodeID(1 + i%leading)
	}
	return c
}

// peak returns the leaders' work that the cluster serves when all its CPUs are busy.
func (c *flooded) peak() float64 { return 3 / (1 + 3*c.replica) }

func (c *flooded) total() float64 { return c.served[0] + c.served[1] + c.served[2] }

func (c *flooded) openLoop() {
	var leads, free [3]float64
	for _, p := range c.Partitions[1:] {
		leads[p.Leader-1]++
	}
	for n := range free {
		c.drift[n] = 0.9*c.drift[n] + 0.03*c.rng.NormFloat64() // a standard deviation of 7%
		free[n] = 1 + c.drift[n]
	}
	free[0] -= c.port
	// Each node admits as much as its followers' work leaves room for, which depends on the others.
	for range 100 {
		for n := range free {
			room := free[n] - c.served[n] - c.replica*c.total()
			c.served[n] = min(max(c.served[n]+room/4, 0.02*min(leads[n], 1)), leads[n]*c.offered)
		}
	}
	for n := range free {
		l := &c.Nodes[n].Load
		l.Capacity, l.OracleLatency = 1000, time.Duration(1+100*min(n, 1))*time.Microsecond
		l.CPU = min(1000, int(1000*(1-free[n]+c.served[n]+c.replica*c.total())))
		l.Refusing = c.served[n] < leads[n]*c.offered
	}
	for i := 1; i < len(c.Partitions); i++ {
		p, h := &c.Partitions[i], &c.history[i]
		rate := c.served[p.Leader-1] / leads[p.Leader-1]
		if h.leader != 0 && h.leader != p.Leader {
			h.heldUntil = c.Round + 5
		}
		if h.leader = p.Leader; c.Round >= h.heldUntil {
			h.work += (rate - h.work) / 8
		}
		p.Load = PartitionLoad{
			Requests: int(1e5 * rate), TimestampRequests: int(1e5 * rate), Drew: true, Frequent: true,
			LeaderWork: int64(1e6 * h.work), ReplicaWork: int64(1e6 * h.work * c.replica),
		}
	}
}

// wantSaturated checks that the cluster has no CPU time to spare.
func (c *flooded) wantSaturated() {
	c.t.Helper()
	for _, n := range c.Nodes {
		if n.Load.CPU < 950 {
			c.t.Errorf("node %d leads %d partitions, and is at %d%% CPU", n.Node, n.Leaders, n.Load.CPU/10)
		}
	}
}

func eachFlood(t *testing.T, leading int, test func(c *flooded)) {
	for _, times := range []float64{3, 10} {
		for _, port := range []float64{0, 0.3} {
			t.Run(fmt.Sprintf("times=%v,port=%v", times, port), func(t *testing.T) {
				eachSeed(t, func(t *testing.T, seed uint64, _ int) {
					c := newFlooded(t, seed, leading, times)
					c.port = port
					test(c)
				})
			})
		}
	}
}

// Ten minutes outlast the time for which an overload keeps leaders from gathering.
func TestGatheredLeadersSpreadOnceInAFlood(t *testing.T) {
	eachFlood(t, 1, func(c *flooded) {
		c.run(60)
		if c.run(600); len(c.done) > 0 {
			c.t.Errorf("the operators after the first minute are %v", c.done)
		}
		for i, x := range c.parts {
			if x.leaderMoves > 1 {
				c.t.Errorf("the leader of partition %d moved %d times", i+2, x.leaderMoves)
			}
		}
		c.wantSaturated()
	})
}

// The node that serves least has the lowest level, and keeps it however many leaders it gets (Z23).
func TestSpreadLeadersStayInAFlood(t *testing.T) {
	eachFlood(t, 3, func(c *flooded) {
		if c.run(600); len(c.done) > 0 {
			c.t.Errorf("the operators are %v", c.done)
		}
		c.wantSaturated()
	})
}
