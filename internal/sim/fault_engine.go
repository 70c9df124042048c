package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// This file injects faults into the engine's disk: lack of space, I/O errors and corruption.

// EngineFaults configures faults of an engine's disk. Intervals are the mean times between faults.
type EngineFaults struct {
	Full    time.Duration // tables cannot be created or extended for a while
	FullMax time.Duration
	Fail    time.Duration // the next write or sync of a table fails and ends the process
	Check   time.Duration // not a fault: the replicas of a partition are compared
}

// engineDisk is the current fault state of the disk under a machine's engine.
type engineDisk struct {
	faults mvcc.Faults
	full   ns // the disk is full until this time
}

// retryFull is the delay before retrying a write that found the disk full.
const retryFull = 100 * ms

// injectEngineFaults injects faults of the engines' disks until the end of the phase.
func (w *World) injectEngineFaults(end ns) {
	f := w.cfg.Process.Engine
	w.every(f.Full, end, func() { w.anyMachine(w.rng.IntN(2) == 0).fillEngine(w.upTo(ns(f.FullMax))) })
	w.every(f.Fail, end, func() { w.anyMachine(w.rng.IntN(2) == 0).breakEngine() })
	w.every(f.Check, end, func() {
		id := w.traps.partitions[w.rng.IntN(len(w.traps.partitions))]
		if p, _ := w.leader(id); p != nil {
			w.compare(p, id, 80*s)
		}
	})
}

func (m *machine) fillEngine(d ns) {
	m.w.trace.note(60, uint64(m.id), uint64(d))
	m.w.trace.line("node %d: the disk of the engine is full for %dms", m.id, d/ms)
	m.w.hist.counts["engine full"]++
	m.engineDisk.full = max(m.engineDisk.full, m.w.now+d)
	m.engineDisk.faults.Full.Store(true)
	m.w.after(d, func() {
		if m.w.now >= m.engineDisk.full {
			m.engineDisk.faults.Full.Store(false)
		}
	})
}

func (m *machine) breakEngine() {
	if m.alive() == nil {
		return
	}
	m.w.trace.note(61, uint64(m.id))
	m.w.trace.line("node %d: the disk of the engine fails", m.id)
	m.w.hist.counts["engine failed"]++
	m.engineDisk.faults.Broken.Store(true)
}

// mendEngine clears the disk's I/O failure at a restart.
func (m *machine) mendEngine() { m.engineDisk.faults.Broken.Store(false) }

// space clears all faults of the disk except corruption.
func (d *engineDisk) space() {
	d.faults.Full.Store(false)
	d.faults.Broken.Store(false)
	d.full = 0
}

// tellFull notifies the node when the engine's disk becomes full or has space again.
func (t *applier) tellFull(full bool) {
	p := t.p
	if t.full == full {
		return
	}
	t.full = full
	p.w.trace.line("node %d: engine full %v", p.m.id, full)
	p.every(fromTimer, func(n *node.Node, now kv.Instant) { n.EngineFull(now, full) })
}

// damaged reports whether injected corruption explains an error. If so, it notifies the node, and
// the process continues.
func (p *process) damaged(id kv.PartitionID, err error) bool {
	if kv.KindOf(err) != kv.Corruption || !p.w.traps.flipped[p.m.id] {
		return false
	}
	p.w.trace.line("node %d: p%d: %v", p.m.id, id, err)
	l := p.at(id)
	l.post(fromAnywhere, func(now kv.Instant) { l.node.Damaged(now, id, err) })
	return true
}

// trapRot flips one bit of a table of a machine's engine, while it runs or while it is down.
func trapRot(w *World) {
	w.damageTable(62, "bit %d of table %d flips, of %d bytes", func(m *machine, path string, bit int64) {
		_ = mvcc.FlipBit(m.engineFS, path, bit)
	})
}

// trapSector is like trapRot, but makes a sector of a table unreadable.
func trapSector(w *World) {
	w.damageTable(63, "the sector with bit %d of table %d cannot be read any more, of %d bytes", func(m *machine, path string, bit int64) {
		m.engineDisk.faults.Spoil(path, bit/8)
	})
}

// damageTable calls harm for a random bit of a table on the victim machine.
func (w *World) damageTable(note uint64, what string, harm func(m *machine, path string, bit int64)) {
	m := w.victim()
	p := m.alive()
	if p == nil || m.dead {
		return
	}
	tables, err := p.applier.engine.Tables()
	if err != nil || len(tables) == 0 {
		return
	}
	i := w.rng.IntN(len(tables))
	bit := w.rng.Int64N(8 * tables[i].Bytes)
	if w.rng.IntN(4) > 0 {
		// Usually hit the data of the largest table, between the replica metadata and the index.
		for j := range tables {
			if tables[j].Bytes > tables[i].Bytes {
				i = j
			}
		}
		bit = tables[i].Bytes + w.rng.Int64N(3*tables[i].Bytes)
	}
	if w.rng.IntN(3) > 0 { // a restart empties the caches
		m.crash(w.between(20*ms, 300*ms))
	}
	w.traps.flipped[m.id] = true
	w.trace.note(note, uint64(m.id), uint64(i), uint64(bit))
	w.trace.line("node %d: "+what, m.id, bit, i, tables[i].Bytes)
	w.hist.counts["rot"]++
	harm(m, tables[i].Path, bit)
}

// engineFull fills the engines' disks temporarily while replicas move to them.
func engineFull() *Scenario {
	c := base("enginefull", "the engines' disks fill up temporarily, also during snapshot ingestion")
	c.Nodes = 5
	c.Load.ValueBytes = 600
	c.Node = smallLog
	c.Process.Engine = EngineFaults{Full: 1200 * time.Millisecond, FullMax: 4 * time.Second, Check: 2 * time.Second}
	c.Process.Move = 700 * time.Millisecond
	c.Process.Crash = 3 * time.Second
	c.Process.Flush = 300 * time.Millisecond
	c.Links.Cut = 3 * time.Second
	c.Traps = []Trap{{"ingestfull", 0}}
	return c
}

// engineFault injects I/O errors into the engines' disks, which end their processes.
func engineFault() *Scenario {
	c := engineFull()
	c.Name = "enginefault"
	c.About = "I/O errors on the engines' disks, with full disks and crashes"
	c.Process.Engine = EngineFaults{
		Fail: 900 * time.Millisecond, Full: 4 * time.Second, FullMax: time.Second, Check: 2 * time.Second,
	}
	c.Process.Crash = 5 * time.Second
	return c
}

// engineRot flips bits in the tables of one machine.
func engineRot() *Scenario {
	c := engineFull()
	c.Name = "enginerot"
	c.About = "bits flip in one machine's tables; corrupt replicas must be replaced and never served"
	c.Nodes = 3
	c.Disk.BlockBytes = 512 // so that one corrupt block does not affect all data
	c.Process.Engine = EngineFaults{}
	c.Process.Move = 0
	c.Links.Cut = 0 // do not move replicas to a machine that may be lost
	c.Traps = []Trap{{"rot", 2 * time.Second}}
	c.Load.Keys = 10
	c.Load.Anywhere = 0
	return c
}

// engineSectors is like engineRot, but the disk returns read errors instead of corrupt data.
func engineSectors() *Scenario {
	c := engineRot()
	c.Name = "enginesectors"
	c.About = "sectors of one machine's tables become unreadable, and its replicas must be replaced"
	c.Traps = []Trap{{"sector", 2 * time.Second}}
	return c
}
