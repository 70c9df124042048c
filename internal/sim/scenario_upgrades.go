package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// During an upgrade, a machine runs programs of different releases. An older program is simulated
// by limiting the current code to an older cluster version, and this file checks that it never
// encounters a newer version. These functions also stand in for the link handshake and
// internal/host/version.go.

// program holds the version that a machine's binary supports, and the versions recorded in its
// store.
type program struct {
	supported kv.Version
	limit     kv.Version    // --cluster-version-max, or 0
	store     node.Versions // durable
	back      back
}

// back tracks the forced downgrade of a machine after the cluster version has risen.
type back int

const (
	stays back = iota
	goes
	went
)

// upgrading restarts machines with an old and a new program in any order, until all run the new one.
func upgrading() *Scenario {
	c := base("upgrading", "nodes are upgraded and downgraded, and some restart late")
	c.Upgrade = true
	c.Process.Crash = 1800 * time.Millisecond
	c.Process.DownMax = 6 * time.Second
	c.Process.Pause = 6 * time.Second
	c.Process.Transfer = 4 * time.Second
	c.Links.Cut = 5 * time.Second
	c.Node = func(n *node.Config) {
		n.Core.SuspectAfter = 700 * time.Millisecond
		n.Core.DeadAfter = 2500 * time.Millisecond
		n.Core.PlanEvery = 200 * time.Millisecond
	}
	c.Duration = 30 * time.Second
	return c
}

// firstProgram returns the program with which machines start. It changes only in upgrade scenarios.
func (w *World) firstProgram() program {
	previous := node.Versions{Marked: versionPrevious, Reached: versionPrevious}
	if w.cfg.Upgrade {
		return program{supported: versionPrevious, store: previous}
	}
	if w.cfg.Indexed {
		return program{supported: kv.VersionNewest, limit: versionPrevious, store: previous}
	}
	if w.cfg.Revisioned > 0 && !w.cfg.Expiring { // the version rises during the run
		return program{supported: kv.VersionNewest, store: previous}
	}
	return program{
		supported: kv.VersionNewest,
		store:     node.Versions{Marked: kv.VersionNewest, Reached: kv.VersionNewest},
	}
}

// choose picks the program for the next start. A program cannot open a store that is marked for a
// newer version.
func (m *machine) choose() {
	p := &m.program
	if !m.w.cfg.Upgrade {
		return
	}
	if m.w.cfg.installs != nil {
		m.w.traps.rollout.choose(m)
		return
	}
	p.supported = kv.VersionNewest
	if oldest := p.store.Oldest(); !m.w.phase.calm && oldest < kv.VersionNewest {
		if p.back == goes {
			p.supported = oldest
		} else if m.w.rng.IntN(3) == 0 {
			p.supported = oldest + kv.Version(m.w.rng.IntN(int(kv.VersionNewest-oldest)))
		}
	}
	if p.back == goes {
		p.back = went
	}
	m.w.trace.line("node %d runs a program that speaks version %d", m.id, p.supported)
}

// markLater starts the write that records versions in the store.
func (p *process) markLater(v node.Versions) {
	if p.w.cfg.installs != nil && p.w.traps.rollout.ambush(p, v) {
		return
	}
	p.later(p.w.between(us, 5*ms), func() { p.m.mark(v) })
}

// mark durably records versions in the store, and notifies the node.
func (m *machine) mark(v node.Versions) {
	now := m.program.store.Join(v)
	if now == m.program.store {
		return
	}
	m.program.store = now
	m.w.trace.line("node %d: the store is marked for version %d, reached is %d", m.id, now.Marked, now.Reached)
	if p := m.alive(); p != nil {
		p.every(fromAnywhere, func(n *node.Node, at kv.Instant) { n.Marked(at, now) })
	}
}

// understood reports whether a message can pass between two machines. Each must support the version
// of the other's store and of the message. The handshake also marks both stores with the higher
// version.
func (w *World) understood(from, to *machine, m *node.Message) bool {
	a, b := &from.program, &to.program
	if a.supported < b.store.Oldest() || b.supported < a.store.Oldest() {
		return false
	}
	both := node.Versions{Marked: max(a.store.Marked, b.store.Marked)}
	from.mark(both)
	to.mark(both)
	return m.Since() <= min(a.supported, b.supported)
}

// compatible checks that the node supports its cluster's version. After the version has risen, it
// downgrades every machine whose store still allows that.
func (l *eventLoop) compatible() {
	w, v := l.p.w, l.node.Version()
	if supported := l.p.m.program.supported; v > supported {
		w.violate("programs know what they meet", "", "node %d speaks version %d and is in a cluster of version %d", l.p.m.id, supported, v)
	}
	if !w.cfg.Upgrade || w.phase.calm {
		return
	}
	for _, m := range w.machines {
		if m.program.back == stays && m.program.store.Oldest() < v && m.alive() != nil {
			m.program.back = goes
			w.after(w.upTo(20*ms), func() { m.crash(w.upTo(50 * ms)) })
		}
	}
}

// upgradeMax is how long the cluster may take to reach the new version once all nodes run the new
// program.
const upgradeMax = 20 * s

// upgraded starts the new program everywhere and waits for the new version.
func (w *World) upgraded() {
	if !w.cfg.Upgrade || w.phase.broken != nil {
		return
	}
	w.traps.rollout.finish(w)
	for _, m := range w.machines {
		// A hold may stay on a marked store, which outranks it.
		if p := &m.program; p.supported < kv.VersionNewest || p.limit != 0 && p.store.Oldest() < kv.VersionNewest {
			m.crash(w.upTo(50 * ms))
		}
	}
	behind := func() int {
		for i, m := range w.machines {
			if p := m.alive(); p == nil || len(p.loops) == 0 || p.loops[0].node.Version() < kv.VersionNewest ||
				m.program.store.Oldest() < kv.VersionNewest {
				return i + 1
			}
		}
		return 0
	}
	end := w.now + upgradeMax
	for w.phase.broken == nil && behind() != 0 && w.step(end) {
	}
	if b := behind(); b != 0 {
		w.violate("the cluster goes to its next version", "",
			"node %d is behind %d s after all run the new program", b, upgradeMax/s)
	}
}
