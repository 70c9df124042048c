package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// splitScenarios returns variants of other scenarios with frequent splits.
func splitScenarios() []*Scenario {
	all := splitting("splitting", "splits, moves, drains and repairs all the time, under all other faults and workloads", moving())
	all.HashPartitions = 2
	all.Revisioned = 1
	all.Load.Cross = 0.7
	all.Load.Clients = 28
	all.Load.Mix = append(all.Load.Mix, Share{"append", 2}, Share{"transfer", 2}, Share{"feed", 2},
		Share{"follow", 1}, Share{"stale", 1}, Share{"objects", 1}, Share{"watch", 1})
	all.Process.Duty = 6 * time.Second
	all.Process.CrashAll = 25 * time.Second
	all.Process.DownMax = 6 * time.Second
	all.Duration = 30 * time.Second
	all.configure(func(n *node.Config) { n.Core.DeadAfter = 4 * time.Second })

	crashes := splitting("split-crashes", "splits between crashes, with logs so short that replicas miss them", storage())
	crashes.LoopsMax = 3
	crashes.Process.Flush = 2 * time.Second
	crashes.Process.DownMax = 3 * time.Second

	sizes := splitting("split-sizes", "partitions that split because they grow, while nodes crash and restart", moving())
	sizes.Process.Split = time.Hour
	sizes.Process.Move = 0
	sizes.Duration = 30 * time.Second
	sizes.Load.Keys = 40
	sizes.Load.ValueBytes = 1000
	sizes.configure(func(n *node.Config) { n.Core.PartitionBytes = 8 << 10 })

	estimates := splitting("split-estimates", "partitions that split on estimates of their sizes, while nodes crash and restart", moving())
	estimates.Process.Split = 5 * time.Second
	estimates.Duration = 30 * time.Second
	estimates.LoopsMax = 3
	estimates.Load.Keys = 2000
	estimates.Load.ValueBytes = 100
	estimates.configure(func(n *node.Config) {
		n.Core.PartitionBytes = 8 << 10
		n.Core.PartitionBytesEverywhere = 16 << 10
		n.EstimateAbove = 32
	})

	births := splitting("split-births", "crashes during splits, while the new replica exists in the engine but not yet in the log", storage())
	births.Disk.SyncTime = 30 * ms
	births.Process.Flush = 20 * time.Millisecond
	births.Process.Split = 300 * time.Millisecond
	births.Process.LogDiskFaults = LogDiskFaults{}
	births.Process.CrashAll = 0
	births.Process.DownMax = 60 * time.Millisecond
	births.Links.Cut = 0

	missed := splitting("split-missed", "nodes that miss splits during an outage, and receive snapshots", base("", ""))
	missed.Load.ValueBytes = 2500
	missed.Load.Mix = []Share{{"register", 1}, {"txn", 1}}
	missed.Process.Split = 300 * time.Millisecond
	missed.Duration = 15 * time.Second
	missed.configure(smallLog)
	missed.Script.Act = func(w *World) {
		for at := ns(0); at < 12*s; at += 6 * s {
			w.after(at, func() { w.anyMachine(false).crash(3 * s) })
		}
	}

	lost := splitting("split-lost", "splits between a commit and the query for its outcome", twoPhase("crossing"))
	lost.Clients.LoseAnswer = 0.3
	lost.Network.Drop = 0.03
	lost.Process.Split = 300 * time.Millisecond

	return []*Scenario{
		all, crashes, births, missed, lost, sizes, estimates, splitBehind(), splitGap(), overtaking(),
		splitting("split-crossing", "splits under transactions over several partitions, and feeds", feedScenarios()[0]),
		splitting("split-parallel", "splits under transactions that commit in parallel, and feeds", feedScenarios()[2]),
		splitting("split-followers", "splits under reads at any replica", followers()),
		splitting("split-rot", "splits, and a disk that corrupts its data", bitrot()),
	}
}

// splitting adds splits to a scenario.
func splitting(name, about string, c *Scenario) *Scenario {
	c.Name = name
	c.About = about
	c.Process.Split = 700 * time.Millisecond
	// A commit that a split has rejected is retried under a new ID, so the network must not
	// duplicate the original request.
	c.Clients.Double = 0
	c.configure(func(n *node.Config) { n.Core.OperatorPause = time.Second })
	return c
}

// configure adds a function that adjusts the configuration of every node.
func (c *Scenario) configure(more func(*node.Config)) {
	before := c.Node
	c.Node = func(n *node.Config) {
		if before != nil {
			before(n)
		}
		more(n)
	}
}

// splits reports whether partitions split in this run.
func (w *World) splits() bool { return w.cfg.Process.Split != 0 }

// askCore sends a request to the core's leader, without retries.
func (w *World) askCore(req *kv.AdminRequest) {
	if p, _ := w.leader(kv.SystemPartition); p != nil {
		p.admin(req, ignoreAnswer)
	}
}

// splitSomewhere asks for a split at a key that was written a moment ago, or just before it.
func (w *World) splitSomewhere() {
	ops := w.hist.ops.Ops
	for i := len(ops) - 1 - w.rng.IntN(50); i >= 0; i-- {
		c := ops[i].Change
		if c == nil || len(c.Writes) == 0 {
			continue
		}
		key := c.Writes[w.rng.IntN(len(c.Writes))].Key.At(ops[i].Timestamp)
		for _, k := range []kv.Keyspace{w.spaces.ranges, w.spaces.hash} {
			if k.ID == key.Keyspace() {
				w.splitAt(k, k.UserKey(key))
			}
		}
		return
	}
}

// splitAt requests a split just before a key. The split point moves closer to the key over time, so
// active keys change partitions repeatedly.
func (w *World) splitAt(k kv.Keyspace, key []byte) {
	if last := len(key) - 1; k.Scheme == kv.SchemeRange {
		key = fmt.Appendf(slices.Clone(key[:last]), "%c~%06d", key[last]-1, w.now/ms)
	}
	w.trace.line("split %s at %q", k.Name, key)
	w.askCore(&kv.AdminRequest{Split: &kv.Split{Keyspace: k.Name, Key: key}})
}

// noteNewPartition makes a new partition a target for faults when it elects its first leader after
// a split.
func (w *World) noteNewPartition(id kv.PartitionID) {
	if w.splits() && w.phase.endOf != 0 && ofWorkload(w, id) && !slices.Contains(w.traps.partitions, id) {
		w.traps.partitions = append(w.traps.partitions, id)
		w.hist.counts["split"]++
	}
}

// relieve drains a random node for a while. The last node is told to leave instead, and may be
// removed before that is canceled.
func (w *World) relieve() {
	id, duty := w.anyMachine(false).id, kv.DutyDrained
	if int(id) == len(w.machines) {
		duty = kv.DutyLeaving
	}
	w.trace.line("node %d is %v", id, duty)
	w.hist.counts["node "+duty.String()]++
	w.askCore(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: id, Duty: duty}})
	w.after(w.upTo(10*s), func() { w.askCore(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: id, Duty: kv.DutyActive}}) })
}

func splitMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.SplitServesOn, Scenarios: []string{"split-behind"}, Seeds: 3},
		{Mutant: invariant.SplitLateDraw, Scenarios: []string{"split-behind"}, Seeds: 5},
		{Mutant: invariant.SplitNoDrain, Scenarios: []string{"split-crossing"}, Seeds: 5},
		{Mutant: invariant.SplitAskOld, Scenarios: []string{"split-lost"}, Seeds: 10},
		{Mutant: invariant.NextKeyspace, Scenarios: []string{"split-gap"}, Seeds: 3},
		{Mutant: invariant.SplitTwice, Scenarios: []string{"split-lost"}, Seeds: 10},
		{Mutant: invariant.SplitLockStays, Scenarios: []string{"split-lost"}, Seeds: 10},
		{Mutant: invariant.SplitWideCopy, Scenarios: []string{"split-missed"}, Seeds: 30},
		{Mutant: invariant.SplitKeepsRows, Scenarios: []string{"split-missed"}, Seeds: 10},
		{Mutant: invariant.SplitForgotten, Scenarios: []string{"split-behind"}, Seeds: 3},
		{Mutant: invariant.SplitOvertakes, Scenarios: []string{"overtaking"}, Seeds: 20},
		{Mutant: invariant.SplitReborn, Scenarios: []string{"split-crashes"}, Seeds: 5},
		{Mutant: invariant.SplitStillborn, Scenarios: []string{"split-births"}, Seeds: 10},
	}
}
