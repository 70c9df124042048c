package sim

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// World is one simulated cluster with its clients.
type World struct {
	*scheduler
	cfg      *Scenario
	trace    *trace
	net      *network
	machines []*machine
	clients  []*client
	hist     *history
	gaps     gaps
	spent    spending
	traps    traps
	spaces   keyspaces
	logs     logs
	phase    phase
	lasting  *lasting     // nil unless faults become permanent
	site     *site        // nil unless an operator runs the machines
	regions  *regionWatch // nil unless the scenario checks the regions of leaders
}

type keyspaces struct {
	ranges, hash kv.Keyspace
	expiry       kv.Keyspace // the expiry index; its ID is 0 if the run has none
	indexParts   []kv.PartitionID
	revisioned   []*revisionedSpace
	gateways     [gateways]gateway
	dropping     *dropping // nil unless the scenario drops keyspaces
	merging      *merging
}

// phase tracks the progress of the run.
type phase struct {
	calm    bool       // faults are disabled
	endOf   ns         // when the fault phase ends
	stopped bool       // clients start no new operations
	swept   bool       // the sweepers and the watchers of leases have stopped
	marked  ns         // see stallsEntry
	retired bool       // a node has asked the core to drop the expiry index
	dropped ns         // when the core was known to have done so, or 0
	broken  *Violation // the first violation
}

// Violation describes a failed check.
type Violation struct {
	At    ns
	Check string // the name of the check
	Key   string // the affected key, if any
	Text  string

	// evidenceEnd is when the last of the contradictory operations finished, if a check of the
	// history found them later. It is 0 otherwise.
	evidenceEnd ns
}

func (v *Violation) String() string {
	return fmt.Sprintf("%s at %.6fs: %s", v.Check, float64(v.At)/1e9, v.Text)
}

// include extends the violation's evidence to an operation. One that never returned counts from its
// call.
func (v *Violation) include(called, returned ns) {
	if returned == check.Never {
		returned = called
	}
	v.evidenceEnd = max(v.evidenceEnd, returned)
}

// violate records the first violation, which ends the run.
func (w *World) violate(check, key, format string, args ...any) {
	if w.phase.broken == nil {
		w.phase.broken = &Violation{At: w.now, Check: check, Key: key, Text: fmt.Sprintf(format, args...)}
		w.trace.line("VIOLATION %s", w.phase.broken)
	}
}

func (w *World) machine(id kv.NodeID) *machine { return w.machines[id-1] }

// faults returns the fault settings that currently apply.
func (w *World) faults() *Scenario {
	if w.phase.calm {
		return &calm
	}
	return w.cfg
}

var calm Scenario

// params returns the cluster's replication timing parameters.
func (w *World) params() replication.Params {
	params := replication.DefaultParams()
	if w.cfg.Params != nil {
		w.cfg.Params(&params)
	}
	return params
}

// nodeConfig returns the configuration for an event loop of p.
func (w *World) nodeConfig(p *process) node.Config {
	c := node.Config{
		Replication: w.params(), Leases: w.cfg.Leases, Seed: w.rng.Uint64(),
		LogKeepBytes: 256 << 10, LogSegmentBytes: segmentBytes, EntryCacheBytes: 64 << 10, ReadEntry: p.log.log.Read,
	}
	c.Core.CompareEvery = -1 // see compared
	if w.cfg.Node != nil {
		w.cfg.Node(&c)
	}
	p.flow = c.Flow
	return c
}

// clocksKeepTime reports whether the monotonic clocks meet the assumption of leases (rule L3).
func (s *Shape) clocksKeepTime() bool { return s.ClockPPM <= 10_000 && !s.StoppingClocks }

// elected checks rule L74 for each election won in this turn: no earlier leader of the group may
// still hold a lease according to its own clock.
func (w *World) elected(l *eventLoop) {
	p := l.p
	for _, e := range l.node.Elections() {
		w.hist.counts["election"]++
		w.noteNewPartition(e.Partition)
		w.spendElection(e.Partition)
		w.lasting.elected(e.Partition, p.m.id)
		w.regions.elected(e.Partition, p.m.id)
		w.trace.note(50, uint64(p.m.id), uint64(e.Partition), uint64(e.Term))
		w.trace.line("node %d leads p%d in term %d", p.m.id, e.Partition, e.Term)
		for _, m := range w.machines {
			o := m.alive()
			if o == nil || o == p || w.site != nil { // a site has several clusters, and copies of them
				continue
			}
			term, until, leads := o.lease(e.Partition)
			if leads && term < e.Term && until > m.clock.now() && w.cfg.clocksKeepTime() {
				w.violate("no election under a standing lease", "", "node %d was elected leader of partition %d in term %d while the lease of node %d in term %d has %d us to go",
					p.m.id, e.Partition, e.Term, m.id, term, ns(until-m.clock.now())/us)
			}
		}
	}
}

// fatal ends a process after an unrecoverable error. The error is a violation unless an injected
// fault explains it.
func (w *World) fatal(p *process, what string, err error) {
	w.trace.line("node %d: %s: %v", p.m.id, what, err)
	switch {
	case kv.KindOf(err) == kv.Corruption && w.traps.flipped[p.m.id]:
		// The corruption cannot be attributed to one replica, so the whole machine is lost.
		p.kill()
		p.abandon()
		p.m.dead = true
		return
	case p.m.engineDisk.faults.Broken.Load():
		p.m.crash(w.between(50*ms, 500*ms))
		return
	}
	if p.m.disk.broken { // a failed sync is fatal by contract, so restart the process
		p.m.mendLog()
		p.m.crash(w.between(50*ms, 500*ms))
		return
	}
	p.kill()
	p.abandon()
	w.violate("no fatal errors", "", "node %d, %s: %v", p.m.id, what, err)
}

// unstartable handles a store that cannot be opened. A machine with a corrupt disk is permanently
// lost.
func (w *World) unstartable(p *process, err error) {
	w.trace.line("node %d cannot start: %v", p.m.id, err)
	p.kill()
	p.abandon()
	if p.m.disk.broken { // the cause is an injected sync failure
		p.m.mendLog()
		p.m.restartLater(w.between(50*ms, 500*ms))
		return
	}
	p.m.dead = true
	if !w.traps.flipped[p.m.id] {
		w.violate("no damage without a cause", "", "node %d cannot start: %v", p.m.id, err)
	}
}

// faulty handles a replica that its node has declared corrupt. An injected fault must explain it.
func (w *World) faulty(p *process, what string) {
	w.trace.line("node %d: faulty: %s", p.m.id, what)
	w.hist.counts["faulty"]++
	w.hist.reached.fault(p, what)
	if !w.traps.flipped[p.m.id] && !w.traps.divergence.explains(p, what) {
		w.violate("no damage without a cause", "", "node %d: %s", p.m.id, what)
	}
}

// leader returns the process with the highest term among those that consider themselves the
// partition's leader, or nil.
func (w *World) leader(id kv.PartitionID) (best *process, term kv.Term) {
	for _, m := range w.machines {
		p := m.alive()
		if p == nil {
			continue
		}
		if t, _, leads := p.lease(id); leads && t >= term {
			best, term = p, t
		}
	}
	return best, term
}

// More than stormEvents events plus stormRate per simulated second indicate a message storm, in
// which a run would never end. Normal runs reach at most a third of that. Heartbeats grow with
// the pairs of nodes, so the limit is multiplied for every stormPairs of them.
const (
	stormEvents = 2 << 20
	stormRate   = 50_000
	stormPairs  = 500
)

// run executes events until the time end or the first violation.
func (w *World) run(end ns) {
	for w.phase.broken == nil && w.step(end) {
		if w.ran%(1<<20) == 0 &&
			w.ran > (stormEvents+stormRate*uint64(w.now/s))*uint64(1+w.cfg.Nodes*w.cfg.Nodes/stormPairs) {
			w.violate("no storms", "", "%d events in %v: the nodes appear to be in an endless message loop", w.ran, time.Duration(w.now))
		}
	}
}
