package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// These scenarios take a cluster from the previous release to the current one and back (rules V8 and
// V9). An operator reads the status throughout, and its word on a rollback is compared with the stores.

const versionPrevious = kv.VersionNewest - 1

// install is a way to start a machine.
type install int

const (
	previousRelease install = iota + 1
	withHold
	withoutHold
)

// rollout chooses the program of each start.
type rollout struct {
	next   map[kv.NodeID]install // overrides Shape.installs for one start
	held   bool                  // no start has lacked the hold, so no store may be marked
	sprung bool                  // ambush has run
	writer *process              // is writing the mark that ambush has delayed
}

func rollbackScenarios() []*Scenario {
	held := rollingOut("version-held", "all nodes run a new release with --cluster-version-max, and return to the previous one")
	held.installs = []install{previousRelease, withHold, withHold, withHold}
	held.Nodes = 5
	held.Process.Crash = 1200 * time.Millisecond
	held.Process.DownMax = 5 * time.Second

	late := rollingOut("late-rollbacks", "nodes crash, roll back or get the hold just as the first store is marked")
	late.installs = append(slices.Repeat([]install{withoutHold}, 12), previousRelease, withHold)
	late.Process.Crash = 4 * time.Second
	late.Process.DownMax = 3 * time.Second
	return []*Scenario{held, late}
}

func rollingOut(name, about string) *Scenario {
	c := upgrading()
	c.Name = name
	c.About = about
	c.Duration = 20 * time.Second
	c.Load.Clients = 6
	c.Script.Act = func(w *World) {
		w.traps.rollout = rollout{next: map[kv.NodeID]install{}, held: !slices.Contains(w.cfg.installs, withoutHold)}
		for _, m := range w.machines {
			w.after(w.upTo(3*s), func() { m.crash(w.upTo(200 * ms)) })
		}
		w.regularly(40*time.Millisecond, w.phase.endOf, w.readRollback)
	}
	return c
}

// choose sets the program of a machine that starts. The previous release cannot open a marked store.
func (r *rollout) choose(m *machine) {
	p := &m.program
	how := r.next[m.id]
	delete(r.next, m.id)
	switch {
	case r.next == nil: // the faults have not begun
		how = previousRelease
	case how != 0:
	case m.w.phase.calm && !r.held:
		how = withoutHold
	default:
		how = pick(m.w, m.w.cfg.installs...)
	}
	p.supported = kv.VersionNewest
	p.limit = 0
	if how == withHold {
		p.limit = versionPrevious
	} else if how == previousRelease && p.store.Oldest() <= versionPrevious {
		p.supported = versionPrevious
	}
	m.w.trace.line("node %d runs a program that speaks version %d, with the hold %d", m.id, p.supported, p.limit)
}

func (r *rollout) restart(m *machine, how install, down ns) {
	r.next[m.id] = how
	m.crash(down)
}

// ambush takes over the write of an upgrade's first mark, and reports whether it did. Another node
// withdraws its support at that moment. The write may be slow while the core changes its leader, or
// its node may crash before anyone has heard of it.
func (r *rollout) ambush(p *process, v node.Versions) bool {
	w := p.w
	switch {
	case p == r.writer:
		return true // the write in flight has the same mark
	case v.Marked <= versionPrevious || r.sprung || w.phase.calm:
		return false
	}
	r.sprung = true
	r.writer = p
	w.hist.counts["first marks"]++
	others := slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m == p.m })
	r.restart(pick(w, others...), pick(w, previousRelease, withHold), w.upTo(200*ms))
	delay, crashes := w.between(us, 5*ms), false
	switch w.rng.IntN(3) {
	case 0:
		crashes = true
	case 1:
		delay = w.between(s, 4*s)
		p.later(w.upTo(delay/2), func() {
			p.admin(&kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: kv.SystemPartition}}, ignoreAnswer)
		})
	}
	p.later(delay, func() {
		r.writer = nil
		p.m.mark(v)
		if crashes {
			p.m.crash(w.between(s, 6*s))
		}
	})
	return true
}

// marked returns a machine whose store only a release above a version can open, or nil.
func (w *World) marked(above kv.Version) *machine {
	for _, m := range w.machines {
		if m.program.store.Oldest() > above {
			return m
		}
	}
	return nil
}

// readRollback asks the core's leader for the status, and checks what it says about a rollback. Marks
// are permanent, so a promise is compared with the stores before the request, and a denial with those
// after the response.
func (w *World) readRollback() {
	before := w.marked(versionPrevious)
	if before != nil && w.traps.rollout.held {
		w.violate("the hold keeps all stores unmarked", "", "node %d has marked its store", before.id)
	}
	p, _ := w.leader(kv.SystemPartition)
	if p == nil {
		return
	}
	p.admin(&kv.AdminRequest{Status: &kv.StatusQuery{}}, func(a answer) {
		if a.err != nil {
			return
		}
		const rule = "the status is right about a rollback"
		switch st := a.admin.Status; {
		case st.Rollback == kv.RollbackPossible && before != nil:
			w.violate(rule, "", "node %d has marked its store, but node %d says: %s", before.id, p.m.id, st.Upgrade)
		case st.Rollback == kv.RollbackImpossible && w.marked(versionPrevious) == nil:
			w.violate(rule, "", "no store is marked, but node %d says: %s", p.m.id, st.Upgrade)
		default:
			w.hist.counts["rollback "+string(st.Rollback)]++
		}
	})
}

// finish runs after the faults. If the version was held throughout, it starts all machines with the
// hold, waits for the promise of a rollback, and returns them to the previous release.
func (r *rollout) finish(w *World) {
	if !r.held {
		return
	}
	for _, how := range []install{withHold, previousRelease} {
		for _, m := range w.machines {
			r.restart(m, how, w.upTo(50*ms))
		}
		w.run(w.now + 4*s) // long enough for an upgrade
		promise := func() bool {
			a := w.coreSays(&kv.AdminRequest{Status: &kv.StatusQuery{}})
			return a != nil && a.Status.Rollback == kv.RollbackPossible
		}
		for end := w.now + upgradeMax; w.phase.broken == nil && !promise(); w.run(w.now + 500*ms) {
			if w.now > end {
				w.violate("a held cluster can roll back", "", "the status promises no rollback %d s after all nodes have restarted", upgradeMax/s)
			}
		}
		w.readRollback()
	}
	r.held = false
}

func rollbackMutants() []MutantCase {
	late := []string{"late-rollbacks"}
	return []MutantCase{
		{Mutant: invariant.HoldIgnored, Scenarios: []string{"version-held"}, Seeds: 3},
		{Mutant: invariant.HoldOutranksMark, Scenarios: late, Seeds: 30},
		{Mutant: invariant.RollbackDespiteMark, Scenarios: late, Seeds: 20},
		{Mutant: invariant.SilentStoreUnmarked, Scenarios: late, Seeds: 60},
		{Mutant: invariant.MarkingUnreported, Scenarios: late, Seeds: 60},
	}
}
