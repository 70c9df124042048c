package placement

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// loaded is a cluster under a closed loop of clients, which keep its busiest node saturated. A round
// is one second, and the delays are those of the core. The planner sees noisy estimates, and
// utilizations that hide the differences between busy nodes, as batching does.
type loaded struct {
	*cluster
	parts    []loadedPartition // parallel to Partitions
	busy     map[kv.NodeID]int // consecutive rounds of high utilization
	began    map[kv.NodeID]int // round in which the node became strained
	strained map[kv.NodeID]int // round until which the node is strained
	replica  float64           // work of a replica, if the leader's additional work is 1
	batching float64           // utilization is the load to this power
	settles  int               // round from which the view is settled
	done     map[OperatorKind]int
	measure  func() // sets the utilizations and the partitions' loads for a round
}

type loadedPartition struct {
	share, noise          float64
	hotKey                bool
	rests, splitAt, dueAt int // rounds
	leaderMoves           int
}

func newLoaded(t *testing.T, seed uint64, nodes, zones, partitions int) *loaded {
	c := &loaded{
		cluster: newCluster(t, nodes, zones, partitions), parts: make([]loadedPartition, partitions),
		busy: map[kv.NodeID]int{}, began: map[kv.NodeID]int{}, strained: map[kv.NodeID]int{},
	}
	c.rng = rand.New(rand.NewPCG(seed, 1))
	c.replica, c.batching = []float64{0, 0.4, 1}[seed%3], []float64{1, 0.5, 0.2, 0}[seed%4]
	c.Gather, c.LoadMovesMax, c.SplitsMax, c.PartitionBytes = seed%5 != 0, 9, 1, 1<<40
	c.measure = c.closedLoop
	return c
}

// levels returns each node's true work per capacity, and their mean.
func (c *loaded) levels() (levels []float64, mean float64) {
	levels = make([]float64, len(c.Nodes))
	for i, p := range c.Partitions {
		levels[p.Leader-1] += c.parts[i].share
		for _, r := range p.Descriptor.Replicas {
			levels[r.Node-1] += c.parts[i].share * c.replica
		}
	}
	var work, capacity float64
	for i := range c.Nodes {
		l := &c.Nodes[i].Load
		l.Capacity = max(l.Capacity, 1000)
		work, capacity = work+levels[i], capacity+float64(l.Capacity)
		levels[i] /= float64(l.Capacity)
	}
	return levels, work / capacity
}

func (c *loaded) closedLoop() {
	levels, _ := c.levels()
	top := slices.Max(levels)
	for i := range c.Nodes {
		l := &c.Nodes[i].Load
		l.OracleLatency, l.CPU = 100*time.Microsecond, c.rng.IntN(50)
		if levels[i] > 0 {
			l.CPU += int(950 * math.Pow(levels[i]/top, c.batching))
		}
	}
	for i := range c.parts {
		x := &c.parts[i]
		x.noise = 0.9*x.noise + 0.015*c.rng.NormFloat64() // a standard deviation of 3.4%
		rate := 10 * x.share / top * (1 + x.noise)
		c.Partitions[i].Load = PartitionLoad{Requests: int(rate), LeaderWork: int64(1000 * rate), ReplicaWork: int64(1000 * rate * c.replica)}
	}
}

// report measures the load, and adds the core's conclusions from it.
func (c *loaded) report() {
	c.measure()
	for i := range c.Nodes {
		id, l := c.Nodes[i].Node, &c.Nodes[i].Load
		if c.busy[id]++; l.CPU < cpuFull || l.CPU <= cpuBusy && !l.Overloaded {
			c.busy[id] = 0
		}
		if l.Overloaded = c.busy[id] > 10; l.Overloaded {
			if !l.Strained {
				c.began[id] = c.Round
			}
			c.strained[id] = c.Round + 300
		}
		l.Lasting, l.Strained = l.Overloaded && c.Round >= c.began[id]+20, c.Round < c.strained[id]
	}
	for i, x := range c.parts {
		p := &c.Partitions[i]
		p.Load.Rests, p.Split.ByLoad = c.Round < x.rests, c.Round >= x.splitAt
	}
}

// run advances the time, and counts the completed operators.
func (c *loaded) run(seconds int) {
	c.done = map[OperatorKind]int{}
	for range seconds {
		c.report()
		c.Count()
		c.Settled = c.Round >= c.settles
		for _, o := range stepsFor(&c.View) {
			i := o.Partition - 2
			if c.Partitions[i].Busy || o.Reason == "" {
				c.t.Fatalf("a second operator, or one without a reason: %v", o)
			}
			c.Partitions[i].Busy, c.Running = true, append(c.Running, o)
			if o.Kind != MoveLeader {
				c.parts[i].dueAt = c.Round + 2 + c.rng.IntN(4)
			}
			if o.Kind == ReplaceReplica || o.Kind == Split {
				c.settles = c.Round + 70
			}
		}
		c.Running = slices.DeleteFunc(c.Running, c.finish)
		c.Round++
	}
}

func (c *loaded) finish(o Operator) bool {
	x, p := &c.parts[o.Partition-2], &c.Partitions[o.Partition-2]
	if c.Round < x.dueAt {
		return false
	}
	if o.Kind == Split {
		c.split(x, p)
		return true
	}
	zones, leader := c.zones(p), p.Leader
	if c.do(o); c.zones(p) < zones {
		c.t.Fatalf("%v loses a zone", o)
	}
	if o.Cause == ForLoad || o.Work > 0 {
		p.Leader, x.rests = o.Node, c.Round+60
	}
	if c.done[o.Kind]++; p.Leader != leader {
		x.leaderMoves++
	}
	return true
}

func (c *loaded) split(x *loadedPartition, p *Partition) {
	if p.Busy, x.splitAt = false, c.Round+30; x.hotKey {
		return
	}
	share := x.share * (0.45 + 0.1*c.rng.Float64())
	x.share, p.Bytes = x.share-share, p.Bytes/2
	upper, d := *p, *p.Descriptor
	d.Partition, d.Replicas, upper.Descriptor = kv.PartitionID(len(c.parts)+2), slices.Clone(d.Replicas), &d
	c.Partitions, c.parts = append(c.Partitions, upper), append(c.parts, loadedPartition{share: share, splitAt: x.splitAt})
	c.done[Split]++
}

// wantEfficiency checks the throughput as a fraction of that with perfectly spread work.
func (c *loaded) wantEfficiency(least float64) {
	c.t.Helper()
	if levels, mean := c.levels(); mean/slices.Max(levels) < least {
		c.t.Errorf("the efficiency is %.2f with %d partitions after %v, want %.2f", mean/slices.Max(levels), len(c.parts), c.done, least)
	}
}

func (c *loaded) wantSettled() {
	c.t.Helper()
	c.run(300)
	if c.run(300); c.done[ReplaceReplica] > 3 || c.done[MoveLeader] > 6 || c.done[Split] > 3 {
		c.t.Errorf("five minutes of steady load caused %v", c.done)
	}
}

var loadSeeds = flag.Uint64("load-seeds", 6, "number of seeds for each model of load")

func eachSeed(t *testing.T, test func(t *testing.T, seed uint64, zones int)) {
	for seed := range *loadSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed, 1+2*int(seed/3%2)) })
	}
}

func TestSkewedLoadSpreadsToNewNodes(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64, zones int) {
		c := newLoaded(t, seed, 3, zones, 20)
		c.parts[0].share = 1
		c.run(60)
		c.add(6, func(i int) int { return i % zones })
		c.run(300)
		c.wantEfficiency(0.75)
		if c.wantSettled(); len(c.parts) > 20+2*splitShare*len(c.Nodes) {
			t.Errorf("the load left %d partitions", len(c.parts))
		}
	})
}

// No other node in the leader's zone can take the replica, so only the overloaded voters can help.
func TestHugePartitionSplitsForOverloadedVoters(t *testing.T) {
	c := newCluster(t, 3, 3, 3)
	c.Count()
	c.PartitionBytes, c.SplitsMax = 1<<30, 8
	for i := range c.Nodes {
		c.Nodes[i].Load = NodeLoad{OracleLatency: 100 * time.Microsecond, CPU: 1000, Capacity: 1000, Overloaded: true, Lasting: true, Strained: true}
	}
	c.Partitions[0].Split.ByLoad = true
	for follower, splits := range map[int64]bool{40: true, 500: false} {
		c.Partitions[0].Load = PartitionLoad{Requests: 500, LeaderWork: 1000, ReplicaWork: follower}
		if plan := stepsFor(&c.View); slices.ContainsFunc(plan, func(o Operator) bool { return o.Kind == Split }) != splits {
			t.Errorf("with a follower's work at %d, the plan is %v", follower, plan)
		}
	}
}

// The balancers of counts and bytes would prefer equal nodes, and must not undo the moves.
func TestWorkFollowsCapacity(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64, zones int) {
		c := newLoaded(t, seed, 6, zones, 40)
		for i := range 3 {
			c.Nodes[i].Load.Capacity = 3000
		}
		for i := range c.parts {
			c.parts[i].share = c.rng.ExpFloat64()
		}
		c.run(300)
		c.wantEfficiency(0.75)
		c.wantSettled()
	})
}

func TestHotKeyIsNotChased(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64, zones int) {
		c := newLoaded(t, seed, 6, zones, 20)
		c.parts[0] = loadedPartition{share: 20, hotKey: true}
		for range 10 {
			for i := 1; i < len(c.parts); i++ {
				c.parts[i].share = c.rng.Float64() // the idlest node keeps changing
			}
			c.run(70)
		}
		if n := c.parts[0].leaderMoves; n > 1 {
			t.Errorf("the leader of the hot key moved %d times", n)
		}
	})
}

// Two zones have one node each, which must keep all their replicas however busy they are.
func TestLoadRespectsUnequalZones(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64, _ int) {
		c := newLoaded(t, seed, 3, 3, 12)
		c.add(4, func(int) int { return 0 })
		c.parts[0].share, c.parts[1].share = 1, 2
		c.run(300)
		c.wantSettled()
	})
}

func TestLeaderMovesComeFirst(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64, zones int) {
		c := newLoaded(t, seed, 3, zones, 24)
		for i := range c.parts {
			c.parts[i].share, c.Partitions[i].Leader = 1, 1
		}
		c.LeaderMovesMax = 0
		if c.run(200); len(c.done) != 1 {
			t.Errorf("the operators are %v, but leader moves suffice", c.done)
		}
		c.wantEfficiency(0.85)
	})
}

func TestLeadersGatherOnlyAsAWhole(t *testing.T) {
	for name, x := range map[string]struct {
		nodes, cpu        int
		strained, gathers bool
	}{
		"the load fits":           {3, 100, false, true},
		"only a part fits":        {3, 300, false, false},
		"after an overload":       {3, 100, true, false},
		"the oracle lacks voters": {9, 20, false, false},
	} {
		c := newCluster(t, x.nodes, 3, 18)
		c.Gather, c.LoadMovesMax = true, 4
		for i := range c.Nodes {
			c.Nodes[i].Load = NodeLoad{OracleLatency: 100 * time.Microsecond, CPU: x.cpu, Capacity: 1000, Strained: x.strained}
		}
		c.Partitions[0].Descriptor.Partition = kv.SystemPartition
		c.Nodes[c.Partitions[0].Leader-1].Load.OracleLatency = time.Microsecond
		for i := 1; i < len(c.Partitions); i++ {
			c.Partitions[i].Load = PartitionLoad{Requests: 200, TimestampRequests: 200, Drew: true, Frequent: true, LeaderWork: 1000, ReplicaWork: 100}
		}
		if plan := stepsFor(&c.View); slices.ContainsFunc(plan, func(o Operator) bool { return o.Cause == ForLoad }) != x.gathers {
			t.Errorf("%s: the plan is %v", name, plan)
		}
	}
}

func TestOverloadPacesCopies(t *testing.T) {
	c := newLoaded(t, 7, 3, 3, 60)
	for i := range 6 {
		c.parts[i].share = 1
	}
	c.run(60)
	c.add(6, func(i int) int { return i % 3 })
	if c.run(1); len(c.Running) == 0 || len(c.Running) > 4 {
		t.Errorf("after the join, these run at once: %v", c.Running)
	}
}

// The imbalance of 20% is between the threshold that starts the copying and the one that ends it.
func TestSettledClusterToleratesMore(t *testing.T) {
	c := newCluster(t, 6, 1, 60)
	c.Count()
	for i := range c.Nodes {
		c.Nodes[i].Load = NodeLoad{CPU: 950, Capacity: 1000, Overloaded: true, Lasting: true, Strained: true}
	}
	c.Nodes[0].Load.Capacity = 800
	for i := range c.Partitions {
		c.Partitions[i].Load = PartitionLoad{LeaderWork: 1, ReplicaWork: 1000}
	}
	for _, c.Settled = range []bool{false, true} {
		if plan := stepsFor(&c.View); slices.ContainsFunc(plan, func(o Operator) bool { return o.Kind == ReplaceReplica }) == c.Settled {
			t.Errorf("with Settled=%v, the plan is %v", c.Settled, plan)
		}
	}
}

// After a node has given leaders away, its estimated utilization can be zero although it is saturated.
func TestSaturatedVoterJustifiesNoSplit(t *testing.T) {
	c := newCluster(t, 3, 1, 3)
	c.Count()
	c.PartitionBytes, c.SplitsMax = 1<<30, 8
	for i := range c.Nodes {
		c.Nodes[i].Load = NodeLoad{CPU: 1000, Capacity: 1000, Overloaded: true, Lasting: true, Strained: true}
	}
	for i := range c.Partitions {
		c.Partitions[i].Load = PartitionLoad{Requests: 500, LeaderWork: 1000, ReplicaWork: 1000, Rests: true}
		c.Partitions[i].Split.ByLoad = true
	}
	for _, saturated := range []bool{false, true} {
		c.Nodes[2].Load = NodeLoad{Capacity: 1000, Overloaded: saturated, Strained: saturated}
		if plan := stepsFor(&c.View); slices.ContainsFunc(plan, func(o Operator) bool { return o.Kind == Split }) == saturated {
			t.Errorf("with saturated=%v, the plan is %v", saturated, plan)
		}
	}
}

// Under reads, followers carry little work. Copying them relieves less than the estimates vary, and
// leaves uneven counts that the balancer then restores.
func TestSlightWorkJustifiesNoCopy(t *testing.T) {
	for follower, copies := range map[int64]bool{40: false, 1000: true} {
		c := newCluster(t, 7, 1, 14)
		c.Count()
		for i := range c.Nodes {
			c.Nodes[i].Load = NodeLoad{CPU: 950, Capacity: 1000, Overloaded: true, Lasting: true, Strained: true}
		}
		c.Nodes[0].Load.Capacity = 500
		for i := range c.Partitions {
			c.Partitions[i].Load = PartitionLoad{LeaderWork: 1000, ReplicaWork: follower, Rests: true}
		}
		if plan := stepsFor(&c.View); slices.ContainsFunc(plan, func(o Operator) bool { return o.Kind == ReplaceReplica }) != copies {
			t.Errorf("with a follower's work at %d, the plan is %v", follower, plan)
		}
	}
}
