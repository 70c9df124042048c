package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// A machine of an upgraded cluster runs programs of all releases in turn. An older program is this
// code limited to an older version, and the checks here look for anything that it must not meet.
// These functions also stand in for the link handshake and host/version.go in the simulated network.

// program is what a machine runs, and what its store says of versions.
type program struct {
	speaks kv.Version
	store  node.Versions // durable
	back   back
}

// back is whether a machine was made to go back to the older program when the version had risen.
type back int

const (
	stays back = iota
	goes
	went
)

// upgrading restarts machines with an old and a new program in any order, until all run the new one.
func upgrading() *Scenario {
	c := base("upgrading", "nodes go from an older program to a newer one and back, some come back late")
	c.Upgrade = true
	c.Process.Crash, c.Process.DownMax, c.Process.Pause, c.Process.Transfer = 1800*time.Millisecond, 6*time.Second, 6*time.Second, 4*time.Second
	c.Links.Cut = 5 * time.Second
	c.Node = func(n *node.Config) {
		n.Core.SuspectAfter, n.Core.DeadAfter, n.Core.PlanEvery = 700*time.Millisecond, 2500*time.Millisecond, 200*time.Millisecond
	}
	c.Duration = 30 * time.Second
	return c
}

// firstProgram is what machines run from the beginning, and for ever where nothing is upgraded.
func (w *World) firstProgram() program {
	if w.cfg.Upgrade {
		return program{speaks: kv.VersionOldest}
	}
	if w.cfg.Revisioned > 0 { // the version rises during the run
		return program{speaks: kv.VersionNewest}
	}
	return program{speaks: kv.VersionNewest, store: node.Versions{Marked: kv.VersionNewest, Reached: kv.VersionNewest}}
}

// choose takes the program for the next start. An older one does not open a store that is marked.
func (m *machine) choose() {
	p := &m.program
	if !m.w.cfg.Upgrade {
		return
	}
	p.speaks = kv.VersionNewest
	if oldest := p.store.Oldest(); !m.w.phase.calm && oldest < kv.VersionNewest {
		if p.back == goes {
			p.speaks = oldest
		} else if m.w.rng.IntN(3) == 0 {
			p.speaks = oldest + kv.Version(m.w.rng.IntN(int(kv.VersionNewest-oldest)))
		}
	}
	if p.back == goes {
		p.back = went
	}
	m.w.trace.line("node %d runs a program that speaks version %d", m.id, p.speaks)
}

// mark makes durable what a store has to know of versions, and tells the node.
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

// understood reports whether a message between two machines can be sent: neither is older than the
// other's store is marked for, and both speak its version. Who greets a marked node marks its own store.
func (w *World) understood(from, to *machine, m *node.Message) bool {
	a, b := &from.program, &to.program
	if a.speaks < b.store.Oldest() || b.speaks < a.store.Oldest() {
		return false
	}
	both := node.Versions{Marked: max(a.store.Marked, b.store.Marked)}
	from.mark(both)
	to.mark(both)
	return m.Since() <= min(a.speaks, b.speaks)
}

// compatible checks that no program meets a version that it does not speak. Once the version has risen, whoever can
// still go back does.
func (l *eventLoop) compatible() {
	w, v := l.p.w, l.node.Version()
	if speaks := l.p.m.program.speaks; v > speaks {
		w.violate("programs know what they meet", "", "node %d speaks version %d and is in a cluster of version %d", l.p.m.id, speaks, v)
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

// upgradeMax is how long the cluster may take to reach the new version once all nodes run the new program.
const upgradeMax = 20 * s

// upgraded starts the new program everywhere and waits for the new version.
func (w *World) upgraded() {
	if !w.cfg.Upgrade || w.phase.broken != nil {
		return
	}
	for _, m := range w.machines {
		if m.program.speaks < kv.VersionNewest {
			m.crash(w.upTo(50 * ms))
		}
	}
	behind := func() int {
		for i, m := range w.machines {
			if p := m.alive(); p == nil || len(p.loops) == 0 || p.loops[0].node.Version() < kv.VersionNewest || m.program.store.Oldest() < kv.VersionNewest {
				return i + 1
			}
		}
		return 0
	}
	end := w.now + upgradeMax
	for w.phase.broken == nil && behind() != 0 && w.step(end) {
	}
	if b := behind(); b != 0 {
		w.violate("the cluster goes to its next version", "", "node %d is behind %d s after all run the new program", b, upgradeMax/s)
	}
}
