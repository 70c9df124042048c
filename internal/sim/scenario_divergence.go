package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

func comparisonMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.GarbageCompared, Scenarios: []string{"compared-revised"}, Seeds: 15},
		{Mutant: invariant.IndexesMixed, Scenarios: []string{"compared-unordered"}, Seeds: 40},
		{Mutant: invariant.AlarmVolatile, Scenarios: []string{"disputed"}, Seeds: 15},
		{Mutant: invariant.MinorityDecides, Scenarios: []string{"disputed"}, Seeds: 15},
		{Mutant: invariant.CopiesVote, Scenarios: []string{"disputed"}, Seeds: 15},
		{Mutant: invariant.VerdictVolatile, Scenarios: []string{"diverging"}, Seeds: 5},
		{Mutant: invariant.VerdictByNode, Scenarios: []string{"diverging"}, Seeds: 5},
		{Mutant: invariant.DisputedServes, Scenarios: []string{"disputed-data"}, Seeds: 2},
		{Mutant: invariant.SuspensionVolatile, Scenarios: []string{"disputed-data"}, Seeds: 3},
	}
}

func comparisonScenarios() []*Scenario {
	revisioned, doubled := revisionedGeneral(), unordered()
	revisioned.configure(func(n *node.Config) { n.RetainInterval = time.Second })
	// Writes must occur between the two deliveries of a duplicated order.
	doubled.Network.Double = 0.3
	doubled.Network.DelayMax = 25 * ms
	doubled.Load.Clients = 24
	doubled.Load.Keys = 40
	doubled.Load.Mix = []Share{{"writer", 1}}
	all := []*Scenario{revisioned, doubled, splitScenarios()[0], movingCore(), upgrading()}
	for _, c := range all {
		c.About = "the scenario " + c.Name + ", while the replicas are compared all the time"
		c.Name = "compared-" + c.Name
		c.Duration = 20 * time.Second
		compared(c)
	}
	return append(all, diverging(), disputed(), disputedData())
}

// compared makes a scenario compare its replicas continuously. Any alarm that no injected divergence
// explains is then a violation. Other scenarios run without comparisons, which would keep idle
// partitions awake.
func compared(c *Scenario) {
	c.configure(func(n *node.Config) { n.Core.CompareEvery = 200 * time.Millisecond })
	act := c.Script.Act
	c.Script.Act = func(w *World) {
		w.traps.divergence = &divergence{w: w}
		w.traps.divergence.watch()
		if act != nil {
			act(w)
		}
	}
}

// tampered is the base of the scenarios that inject divergence. Its logs are so long that no
// snapshot spreads or heals a divergence, and its clients never read the injected keys.
func tampered(name, about string, act func(*divergence)) *Scenario {
	c := base(name, about)
	c.Load.Clients = 4
	c.Load.Think = 60 * ms
	c.Load.Mix = []Share{{"register", 2}, {"counter", 1}}
	c.Process.Crash = 6 * time.Second
	c.Process.CrashAll = 15 * time.Second
	c.Process.Transfer = 2 * time.Second
	c.Process.Pause = 8 * time.Second
	c.Links.Cut = 6 * time.Second
	c.LoopsMax = 2
	c.Duration = 40 * time.Second
	c.Node = func(n *node.Config) {
		n.LogKeepBytes = 2 << 20
		n.Core.SuspectAfter = time.Second
		n.Core.OperatorPause = time.Second
	}
	c.Script.Act = func(w *World) { act(w.traps.divergence) }
	compared(c)
	return c
}

func diverging() *Scenario {
	c := tampered("diverging", "one replica after another gets a key that the others lack, and must be stopped and rebuilt", (*divergence).divergeNext)
	c.Revisioned = 1
	return c
}

func disputed() *Scenario {
	c := tampered("disputed", "all replicas of the core differ, and one is replaced by a copy of another", (*divergence).dispute)
	c.Nodes = 4
	return c
}

// disputedData makes all replicas of the only data partition differ. No operation may succeed from the
// alarm on, even after a restart that leaves the core without a leader (rule Y9). The replicas then agree
// again, so the final checks find a suspension that does not end.
func disputedData() *Scenario {
	c := stage("disputed-data", "all replicas of a partition differ, and must not serve until they agree", 0, nil)
	c.Load.Mix = []Share{{"register", 2}, {"stale", 1}}
	c.Load.Keys = 4
	c.Load.Anywhere = 0.5
	c.Load.TimeoutMin = 100 * ms
	c.Load.TimeoutMax = 500 * ms
	c.LoopsMax = 2
	c.Duration = 18 * time.Second
	c.configure(func(n *node.Config) { n.Core.CompareEvery = 200 * time.Millisecond })
	c.Script.Act = func(w *World) {
		const alarmed, restart, agreed = 7 * s, 9 * s, 14 * s
		since := w.now + alarmed
		w.after(s, func() { w.injectEverywhere(func(m *machine) []byte { return []byte{byte(m.id)} }) })
		w.after(restart, func() {
			w.silence(kv.SystemPartition, 0, 3*s)
			for _, m := range w.machines {
				m.crash(w.upTo(100 * ms))
			}
		})
		w.after(agreed, func() {
			for _, op := range w.hist.ops.Ops {
				if op.Call >= since && op.Result == check.Done {
					w.violate("differing replicas serve nothing", "",
						"this has succeeded during the alarm: %s", op)
				}
			}
			w.injectEverywhere(func(*machine) []byte { return nil })
		})
	}
	return c
}

// injectEverywhere changes all replicas of the first data partition, and restarts their nodes. A comparison
// in progress could otherwise see only some of the changes, and outvote a replica.
func (w *World) injectEverywhere(value func(*machine) []byte) {
	for _, m := range w.machines {
		if r, ok := m.process.applier.engine.Replica(w.traps.partitions[0]); ok {
			w.inject(m.process, r.Descriptor, value(m))
		}
		m.crash(10 * ms)
	}
}

// divergence injects differences between replicas, and checks the cluster's reaction.
type divergence struct {
	w        *World
	injected []*strayReplica
	disputed bool // no majority exists, so the alarm must stay and no replica may stop
	alarmed  bool // as of the latest status
}

// strayReplica is a replica that was made to differ from a majority.
type strayReplica struct {
	core.ReplicaRef
	m       *machine
	stopped bool
}

// exists reports whether the replica's machine may still have it.
func (x *strayReplica) exists() bool {
	p := x.m.alive()
	if p == nil {
		return true
	}
	r, ok := p.applier.engine.Replica(x.Partition)
	return ok && r.Replica == x.Replica
}

// inject durably adds a key to one replica, bypassing the log. In a data partition, it adds a
// version below any GC threshold, as if the version's tombstone had been lost. A nil value adds
// a tombstone in its place.
func (w *World) inject(p *process, desc *kv.Descriptor, value []byte) {
	b := p.applier.engine.NewBatch()
	var err error
	switch key := append(slices.Clone(desc.Span.Start), 0); {
	case desc.Partition == kv.SystemPartition:
		err = b.PutSystem(fmt.Sprintf("core/agreed/%020d", 1<<40+p.m.id), []byte{1, 1})
	case value == nil:
		err = b.Delete(key, 1, kv.TxID{})
	default:
		err = b.Put(key, 1, kv.TxID{}, value)
	}
	if err = cmp.Or(err, b.Commit(), p.applier.engine.Flush()); err != nil {
		w.fatal(p, "injecting a divergence", err)
	}
	w.hist.counts["divergence"]++
	w.trace.line("node %d: its replica of p%d diverges", p.m.id, desc.Partition)
}

// settled reports whether every injected divergence has been repaired, and its alarm has ended.
func (d *divergence) settled() bool {
	return !d.alarmed && !slices.ContainsFunc(d.injected, (*strayReplica).exists)
}

// divergeNext makes another replica diverge whenever the last one has been rebuilt. It also repeats
// old verdicts, as a slow network might.
func (d *divergence) divergeNext() {
	w := d.w
	if w.phase.calm {
		return
	}
	w.after(500*ms, d.divergeNext)
	for _, x := range d.injected {
		if !x.exists() {
			w.net.send(x.m.id, x.m.id, &node.Message{Order: &core.Order{Stop: &x.ReplicaRef}})
		}
	}
	ids := append([]kv.PartitionID{kv.SystemPartition}, w.traps.partitions...)
	id, m := ids[w.rng.IntN(len(ids))], w.machines[w.rng.IntN(len(w.machines))]
	if m.alive() == nil || !d.settled() {
		return
	}
	r, ok := m.process.applier.engine.Replica(id)
	learner := func(r kv.Replica) bool { return r.Role != kv.RoleVoter }
	if ok && len(r.Descriptor.Replicas) == 3 && !slices.ContainsFunc(r.Descriptor.Replicas, learner) {
		d.injected = append(d.injected,
			&strayReplica{ReplicaRef: core.ReplicaRef{Partition: id, Replica: r.Replica}, m: m})
		w.inject(m.process, r.Descriptor, make([]byte, 32))
	}
}

// dispute makes all replicas of the core differ. After the alarm, it moves one of them to the spare
// node, where it becomes a copy of the leader's.
func (d *divergence) dispute() {
	w, move := d.w, &kv.ChangeReplicas{Partition: kv.SystemPartition}
	// Otherwise a majority may already have computed its checksums for a comparison, and rightly win it.
	if !w.coreAppliedEqually() {
		w.after(ms, d.dispute)
		return
	}
	d.disputed = true
	for _, m := range w.machines {
		if r, ok := m.process.applier.engine.Replica(kv.SystemPartition); ok {
			w.inject(m.process, r.Descriptor, make([]byte, 32))
			move.Remove = m.id
		} else {
			move.Add = m.id
		}
	}
	w.after(10*s, func() {
		if d.alarmed {
			w.askCore(&kv.AdminRequest{ChangeReplicas: move})
		}
	})
}

// coreAppliedEqually reports whether all machines run, and the core's replicas have the same applied index.
func (w *World) coreAppliedEqually() bool {
	var applied []kv.LogIndex
	for _, m := range w.machines {
		p := m.alive()
		if p == nil {
			return false
		}
		if r, ok, _ := p.applier.engine.ReplicaState(kv.SystemPartition); ok {
			applied = append(applied, r.Applied)
		}
	}
	return len(slices.Compact(applied)) == 1
}

// explains reports whether an injected divergence is the reason why a node has stopped a replica. It
// sometimes crashes the node then.
func (d *divergence) explains(p *process, fault string) bool {
	if d == nil {
		return false
	}
	for _, x := range d.injected {
		if x.m == p.m && strings.HasPrefix(fault, fmt.Sprintf("partition %d:", x.Partition)) &&
			strings.Contains(fault, fmt.Sprintf("replica %d is", x.Replica)) {
			if !x.stopped && !d.w.phase.calm && d.w.chance(0.5) {
				d.w.after(us, func() { x.m.crash(10 * ms) })
			}
			x.stopped = true
			return true
		}
	}
	return false
}

// watch checks the alarms and the stopped replicas until the run ends.
func (d *divergence) watch() {
	w := d.w
	w.after(50*ms, d.watch)
	for _, x := range d.injected {
		if p := x.m.alive(); p != nil && x.stopped && x.exists() {
			if term, _, _ := p.lease(x.Partition); term != 0 {
				w.violate("outvoted replicas stay stopped", "", "node %d runs replica %d of partition %d again",
					x.m.id, x.Replica, x.Partition)
			}
		}
	}
	p, _ := w.leader(kv.SystemPartition)
	if p == nil {
		return
	}
	if _, until, _ := p.lease(kv.SystemPartition); until <= p.m.clock.now() {
		return
	}
	switch stats := p.loops[0].node.ComparisonStats(); {
	case stats == nil:
	case !d.disputed && stats.Mismatches > uint64(len(d.injected)):
		w.violate("no false alarms", "", "%d alarms after %d divergences: %+v", stats.Mismatches,
			len(d.injected), p.loops[0].node.CoreState(3).Events.Events)
	case d.disputed && d.alarmed && stats.Alarms == 0:
		w.violate("alarms stay", "", "node %d leads the core and has no alarm, although its replicas still differ", p.m.id)
	default:
		d.alarmed = stats.Alarms > 0
	}
}

// converged waits until every divergence has been repaired, or has raised its lasting alarm.
func (d *divergence) converged() {
	if d == nil {
		return
	}
	w := d.w
	for end := w.now + repairMax; w.phase.broken == nil && d.settled() == d.disputed; w.run(w.now + 100*ms) {
		if w.now >= end {
			w.violate("divergence is handled", "", "%d s after the end of all faults, with %d divergences: alarm %v", repairMax/s, len(d.injected), d.alarmed)
		}
	}
}
