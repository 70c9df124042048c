package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/node"
)

// The engine's disk is full for a while, or breaks, or damages what it holds.

// EngineFaults strike the disk under one engine. Intervals are means.
type EngineFaults struct {
	Full    time.Duration // no table can be made or grow for a while
	FullMax time.Duration
	Fail    time.Duration // writes and syncs of tables fail, which ends the process at the next one
	Check   time.Duration // not a fault: the replicas of a partition are compared
}

// engineDisk is how the disk under a machine's engine behaves now.
type engineDisk struct {
	faults mvcc.Faults
	full   ns // until then
}

// retryFull is when what found no space tries again.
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

// mendEngine is what a restart does to a disk that failed.
func (m *machine) mendEngine() { m.engineDisk.faults.Broken.Store(false) }

// space ends all that is wrong with the disk but damage.
func (d *engineDisk) space() {
	d.faults.Full.Store(false)
	d.faults.Broken.Store(false)
	d.full = 0
}

// tellFull tells the node of the engine's disk, as the applier finds it.
func (t *applier) tellFull(full bool) {
	p := t.p
	if t.full == full {
		return
	}
	t.full = full
	p.w.trace.line("node %d: engine full %v", p.m.id, full)
	p.every(fromTimer, func(n *node.Node, now kv.Instant) { n.EngineFull(now, full) })
}

// damaged is an error that damage explains: the node hears of it, and the process goes on.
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

// trapSector makes a sector of a table unreadable, in the same way.
func trapSector(w *World) {
	w.damageTable(63, "the sector with bit %d of table %d cannot be read any more, of %d bytes", func(m *machine, path string, bit int64) {
		m.engineDisk.faults.Spoil(path, bit/8)
	})
}

// damageTable does something to one bit of a table of the machine whose disk may be damaged.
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
	if w.rng.IntN(4) > 0 { // mostly in the data of the largest table: before it is what the store knows of its replicas, behind it the index
		for j := range tables {
			if tables[j].Bytes > tables[i].Bytes {
				i = j
			}
		}
		bit = tables[i].Bytes + w.rng.Int64N(3*tables[i].Bytes)
	}
	if w.rng.IntN(3) > 0 { // nothing is cached after it
		m.crash(w.between(20*ms, 300*ms))
	}
	w.traps.flipped[m.id] = true
	w.trace.note(note, uint64(m.id), uint64(i), uint64(bit))
	w.trace.line("node %d: "+what, m.id, bit, i, tables[i].Bytes)
	w.hist.counts["rot"]++
	harm(m, tables[i].Path, bit)
}

// engineFull is nodes whose engines find no space for a while, with replicas that move to them meanwhile.
func engineFull() *Scenario {
	c := base("enginefull", "the engines' disks are full for a while, also in the middle of taking a snapshot in")
	c.Nodes = 5
	c.Load.ValueBytes = 600
	c.Node = smallLog
	c.Process.Engine = EngineFaults{Full: 1200 * time.Millisecond, FullMax: 4 * time.Second, Check: 2 * time.Second}
	c.Process.Move, c.Process.Crash, c.Process.Flush = 700*time.Millisecond, 3*time.Second, 300*time.Millisecond
	c.Links.Cut = 3 * time.Second
	c.Traps = []Trap{{"ingestfull", 0}}
	return c
}

// engineFault is disks that fail under the engines, which ends their processes.
func engineFault() *Scenario {
	c := engineFull()
	c.Name, c.About = "enginefault", "writes and syncs of the engines' disks fail, and full disks and crashes besides"
	c.Process.Engine = EngineFaults{Fail: 900 * time.Millisecond, Full: 4 * time.Second, FullMax: time.Second, Check: 2 * time.Second}
	c.Process.Crash = 5 * time.Second
	return c
}

// engineRot is one machine whose tables lose bits.
func engineRot() *Scenario {
	c := engineFull()
	c.Name, c.About = "enginerot", "one machine's tables lose bits: what is damaged is never served, and the replicas are replaced"
	c.Nodes, c.Disk.BlockBytes = 3, 512 // so that damage to one block is not damage to all
	c.Process.Engine = EngineFaults{}
	c.Process.Move, c.Links.Cut = 0, 0 // nothing moves to a machine that may be out for good
	c.Traps = []Trap{{"rot", 2 * time.Second}}
	c.Load.Keys, c.Load.Anywhere = 10, 0
	return c
}

// engineSectors is one machine whose disk loses sectors: the same, but that it says so.
func engineSectors() *Scenario {
	c := engineRot()
	c.Name, c.About = "enginesectors", "one machine's disk cannot read some sectors of its tables any more: the replicas are replaced as with lost bits"
	c.Traps = []Trap{{"sector", 2 * time.Second}}
	return c
}
