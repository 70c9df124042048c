package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// mergeScenarios returns variants of other scenarios in which partitions split and merge all the time.
func mergeScenarios() []*Scenario {
	splits := splitScenarios()
	like := func(name string) *Scenario {
		return splits[slices.IndexFunc(splits, func(c *Scenario) bool { return c.Name == name })]
	}
	idle := merged("merge-idle", "automatic merges of partitions that were split for their size", like("split-sizes"), 0)
	idle.Process.Split = time.Hour
	idle.Duration = 24 * time.Second
	idle.configure(func(n *node.Config) { n.Core.MergeAfter = time.Second })
	follow := idle.Script.Act
	idle.Script.Act = func(w *World) {
		follow(w)
		w.after(ns(w.cfg.Duration)/2, func() { // a larger limit makes all partitions small
			w.cfg.configure(func(n *node.Config) { n.Core.PartitionBytes = 8 << 20 })
			w.crashAll()
		})
	}
	old := merged("merge-collected", "merges of partitions with different GC thresholds", collected(), 0)
	old.Process.Split = 2 * time.Second
	old.Duration = 70 * time.Second
	aimed := merged("merge-traps", "crashes, cut links and new leaders at each step of a merge", base("", ""), 0.6)
	aimed.Load.Mix = []Share{{"register", 4}, {"counter", 2}, {"txn", 2}, {"follow", 3}, {"stale", 2}, {"outcome", 1}}
	return append(mergeScripts(),
		merged("merging", "merges, splits, moves and repairs, under all other faults and workloads", like("splitting"), 0.1),
		merged("merge-crashes", "merges between crashes, with short logs", like("split-crashes"), 0.2),
		merged("merge-lost", "merges between a commit and the query for its outcome", like("split-lost"), 0),
		merged("merge-crossing", "merges under transactions over several partitions, and feeds", like("split-crossing"), 0.1),
		merged("merge-parallel", "merges under transactions that commit in parallel, and feeds", like("split-parallel"), 0),
		merged("merge-followers", "merges under reads at any replica", like("split-followers"), 0.3),
		merged("merge-rot", "merges, and a disk that corrupts its data", like("split-rot"), 0),
		merged("merge-additions", "merges under add locks", additionScenarios()[0], 0),
		merged("merge-expiring", "merges under keys that expire", expiringScenarios()[0], 0),
		idle, old, aimed,
	)
}

// merging follows the merges of a run, and aims faults at them.
type merging struct {
	w      *World
	aim    float64                  // share of the merges that get a fault
	first  kv.PartitionID           // the workload's lowest partition ID
	gone   map[kv.PartitionID]bool  // partitions that were merged
	seen   map[kv.PartitionID]bool  // merges that have begun
	deaf   map[kv.NodeID]ns         // until when each node receives no order to convert
	last   ns                       // time of the latest message about a merge
	filter func(*node.Message) bool // if set, selects the messages that a script loses
}

func followMerges(w *World, aim float64) *merging {
	w.spaces.merging = &merging{
		w: w, aim: aim, first: w.traps.partitions[0], gone: map[kv.PartitionID]bool{},
		seen: map[kv.PartitionID]bool{}, deaf: map[kv.NodeID]ns{},
	}
	return w.spaces.merging
}

// merged adds splits and merges to a scenario.
func merged(name, about string, c *Scenario, aim float64) *Scenario {
	c = splitting(name, about, c)
	c.LoopsMax = max(c.LoopsMax, 3)
	c.Partitions = max(c.Partitions, 4)
	// A merge needs all replicas, and two partitions without a stalled transaction. At the usual rates of
	// faults, few would commit.
	c.Network.Drop = c.Network.Drop / 30
	c.Network.Spike = c.Network.Spike / 30
	c.Links.Slow = 4 * c.Links.Slow
	c.Links.Cut = 4 * c.Links.Cut
	f := &c.Process
	f.Pause = 4 * f.Pause
	f.LoopStall = 4 * f.LoopStall
	f.Stall = 4 * f.Stall
	f.Duty = 4 * f.Duty
	f.Move = 2 * f.Move
	c.Duration = min(c.Duration, 15*time.Second)
	act := c.Script.Act
	c.Script.Act = func(w *World) {
		x := followMerges(w, aim)
		w.every(w.cfg.Process.Split*2/3, w.phase.endOf, x.request)
		if act != nil {
			act(w)
		}
	}
	return c
}

// request asks for a merge at a random boundary. It leaves enough for transactions to cross.
func (x *merging) request() {
	w := x.w
	id := w.somePartition()
	p, _ := w.leader(id)
	if p == nil || len(w.traps.partitions) < 3 {
		return
	}
	r, ok := p.applier.engine.Replica(id)
	for _, k := range []kv.Keyspace{w.spaces.ranges, w.spaces.hash} {
		if ok && k.ID == r.Descriptor.Keyspace {
			key := k.UserKey(r.Descriptor.Span.Start)
			w.trace.line("merge %s at %q", k.Name, key)
			w.askCore(&kv.AdminRequest{Split: &kv.Split{Keyspace: k.Name, MergeAt: key}})
		}
	}
}

// loses observes a message, and reports whether it is lost. x may be nil.
func (x *merging) loses(to kv.NodeID, m *node.Message) bool {
	if x == nil {
		return false
	}
	if x.filter != nil && !x.w.phase.calm && x.filter(m) {
		return true
	}
	if m.Order == nil {
		return false
	}
	w := x.w
	if o := m.Order.Freeze; o != nil {
		x.last = w.now
		if !x.seen[o.Into] {
			x.seen[o.Into] = true
			w.hist.counts["merge begun"]++
			x.strike(o.Partition)
		}
	}
	o := m.Order.Convert
	if o == nil {
		return false
	}
	x.last = w.now
	if !x.gone[o.Lower] {
		x.gone[o.Lower] = true
		x.gone[o.Upper] = true
		w.traps.partitions = append(slices.DeleteFunc(w.traps.partitions,
			func(id kv.PartitionID) bool { return x.gone[id] }), o.Merged.Partition)
		w.hist.counts["merge"]++
		w.trace.line("p%d and p%d merge into p%d", o.Lower, o.Upper, o.Merged.Partition)
		x.strike(o.Upper)
	}
	return !w.phase.calm && w.now < x.deaf[to]
}

// strike may inject a fault into a merge that has just begun or committed.
func (x *merging) strike(id kv.PartitionID) {
	w := x.w
	leader, _ := w.leader(id)
	if w.phase.calm || leader == nil || !w.chance(x.aim) {
		return
	}
	other, soon := w.anyMachine(false), w.upTo(30*ms)
	switch w.rng.IntN(6) {
	case 0:
		w.after(soon, func() { other.crash(w.downTime()) })
	case 1:
		w.after(soon, w.crashAll)
	case 2:
		w.net.cut(leader.m.id, other.id, w.upTo(4*s), true)
	case 3: // the old leader keeps its lease while the merged partition serves
		x.deaf[leader.m.id] = w.now + w.upTo(7*s)
	case 4: // the frozen partition keeps its majority, and changes its leader
		until := w.now + w.upTo(7*s)
		x.deaf[leader.m.id] = until
		x.deaf[other.id] = until
		w.after(10*soon, func() { w.transfer(id, other.id) })
	default:
		w.after(soon, func() { w.transfer(kv.SystemPartition, other.id) })
	}
}

// settle waits until merges have ceased, because the final checks need a fixed set of partitions.
func (x *merging) settle() {
	if x == nil {
		return
	}
	w := x.w
	quiet := 5 * s // exceeds the timeout of a merge
	if w.cfg.Process.Split == time.Hour {
		quiet = 35 * s // exceeds the longest backoff of an automatic one
	}
	w.placed() // requests for merges wait for repairs
	w.drained()
	for end := w.now + repairMax + quiet; w.phase.broken == nil &&
		w.now < max(x.last, w.phase.endOf)+quiet; w.run(w.now + s) {
		if w.now > end && w.lostMachine() {
			return
		} else if w.now > end {
			w.violate("merges end", "", "a merge is still in progress %d s after the end of all faults", (w.now-w.phase.endOf)/s)
		}
	}
}

// ofWorkload reports whether a partition belongs to the workload's keyspaces, and was not merged.
func ofWorkload(w *World, id kv.PartitionID) bool {
	if x := w.spaces.merging; x != nil {
		return id >= x.first && !x.gone[id]
	}
	return id >= w.traps.partitions[0] && !slices.Contains(w.spaces.indexParts, id)
}

func mergeMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.MergeMajority, Scenarios: []string{"merge-lagging"}, Seeds: 3},
		{Mutant: invariant.MergeUnflushed, Scenarios: []string{"merge-unflushed"}, Seeds: 5},
		{Mutant: invariant.MergeVolatile, Scenarios: []string{"merge-behind"}, Seeds: 3},
		{Mutant: invariant.MergeClosesOn, Scenarios: []string{"merge-behind"}, Seeds: 3},
		{Mutant: invariant.MergeLowHorizon, Scenarios: []string{"merge-thresholds"}, Seeds: 3},
		{Mutant: invariant.MergeAwaited, Scenarios: []string{"merge-awaited"}, Seeds: 3},
		{Mutant: invariant.MergeThawTimer, Scenarios: []string{"merge-traps"}, Seeds: 20},
		{Mutant: invariant.MergeOrphans, Scenarios: []string{"merge-traps"}, Seeds: 20},
	}
}
