package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// diskTraps corrupt synced data. They affect only one machine per run, because kvd only guarantees
// to survive corruption on a minority.
var diskTraps = map[string]func(*World){
	"flip": trapFlip, "rollback": trapRollback, "rot": trapRot, "sector": trapSector, "ancient": trapAncient,
}

// victim returns the only machine of the run whose disk may be corrupted.
func (w *World) victim() *machine {
	if w.traps.victim == 0 {
		w.traps.victim = kv.NodeID(1 + w.rng.IntN(len(w.machines)))
	}
	return w.machine(w.traps.victim)
}

// trapFlip crashes a machine and flips one bit in the synced part of its log. It spares the last
// batch, where corruption can look like a torn write after a power loss.
func trapFlip(w *World) {
	m := w.victim()
	p := m.alive()
	if p == nil || m.dead || p.log.newest.Segment == 0 {
		return
	}
	newest := p.log.newest
	m.crash(w.between(20*ms, 300*ms))
	path, used := m.someSegment(newest)
	m.flip(path, 0, used)
}

// flip flips one bit of a file between two offsets.
func (m *machine) flip(path string, from, used int64) {
	w := m.w
	if used <= from {
		return
	}
	w.traps.flipped[m.id] = true
	bit := from*8 + w.rng.Int64N((used-from)*8)
	w.trace.note(44, uint64(m.id), uint64(bit))
	w.trace.line("node %d: bit %d of %s flips, of %d bytes", m.id, bit, path, used)
	w.hist.counts["flip"]++
	_ = m.logFS.FlipBit(path, bit)
}

// trapRejoin isolates z, so that acknowledged writes exist only on x and y. Then y crashes and
// loses some of them from its log, and x is disconnected. If y were allowed to vote, z could be
// elected without those writes (rule 56).
func trapRejoin(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	w.partFrom(x, y, z, func(y, z kv.NodeID) {
		apart := 250*ms + w.upTo(250*ms)
		w.net.cutBoth(x, z, apart+3*s, false)
		w.net.cutBoth(y, z, apart+30*ms, false)
		w.after(apart, func() { w.loseNewest(id, w.machine(y), x, 40) })
	})
}

// partFrom moves the oracle to x, and then runs a trap that separates x and y from z. Without the
// oracle, their side could not commit. The trap receives the victim machine as y.
func (w *World) partFrom(x, y, z kv.NodeID, trap func(y, z kv.NodeID)) {
	if w.traps.victim == 0 {
		w.traps.victim = y
	}
	if w.traps.victim == z {
		y, z = z, y
	}
	if w.traps.victim != y {
		return
	}
	w.transfer(kv.SystemPartition, x)
	w.after(100*ms, func() { trap(y, z) })
}

// trapGoesBack is like trapRejoin, but rolls y's log back to a state older than its engine. A node
// that trusted the engine in place of the log would lose the acknowledged writes that are in
// neither (rule 54).
func trapGoesBack(w *World, _ kv.PartitionID, x, y, z kv.NodeID) {
	w.partFrom(x, y, z, func(y, z kv.NodeID) {
		m := w.machine(y)
		p := m.alive()
		if p == nil || m.dead {
			return
		}
		old, then := m.logFS.Clone(), p.log.written.clone()
		w.after(150*ms, func() {
			if m.alive() == p {
				p.applier.tryFlush()
			}
		})
		apart := 250*ms + w.upTo(150*ms)
		w.net.cutBoth(x, z, apart+3*s, false)
		w.net.cutBoth(y, z, apart+30*ms, false)
		w.after(apart, func() {
			if m.alive() == p && p.knowsMore(then) {
				w.net.cutBoth(x, y, 3*s, false)
				m.goBack(old, 20*ms)
			}
		})
	})
}

// goBack crashes the machine and restarts it after d with an older copy of its log.
func (m *machine) goBack(old *wal.MemFS, d ns) {
	w := m.w
	w.traps.flipped[m.id] = true
	w.trace.note(45, uint64(m.id))
	w.trace.line("node %d: the log goes back", m.id)
	w.hist.counts["rollback"]++
	m.crash(d)
	m.logFS = old
	m.logFS.Crash(w.rng, wal.CrashLose)
}

// loseNewest corrupts a group's newest record on a machine, as soon as records of other groups
// follow it. A later record of the same group would reveal which entries are missing.
func (w *World) loseNewest(id kv.PartitionID, m *machine, leader kv.NodeID, tries int) {
	p := m.alive()
	if p == nil || tries == 0 {
		return
	}
	at, newest := p.log.places[id], p.log.newest
	if at.Segment == 0 || at.Segment != newest.Segment || at.Offset >= newest.Offset {
		w.after(3*ms, func() { w.loseNewest(id, m, leader, tries-1) })
		return
	}
	w.net.cutBoth(leader, m.id, 3*s, false)
	m.crash(20 * ms)
	const inRecord = 16
	m.flip(fmt.Sprintf("%s/%016x.log", logDir, at.Segment), int64(at.Offset), int64(at.Offset)+inRecord)
}

// rejoin corrupts a replica's log at a moment when its vote would decide an election.
func rejoin() *Scenario {
	c := base("rejoin", "corruption destroys entries that only a follower and its leader have, and the leader is lost")
	c.Partitions = 4
	c.Load.ValueBytes = 200
	c.Load.Think = 10 * ms
	c.Load.Mix = []Share{{"register", 3}, {"counter", 2}, {"txn", 2}}
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Node = smallLog
	c.Traps = []Trap{{"rejoin", 6 * time.Second}}
	c.Duration = 40 * time.Second
	return c
}

// trapLastWrite is like trapRejoin, but y's process is killed, and its last write is damaged (rule 55).
func trapLastWrite(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	w.partFrom(x, y, z, func(y, z kv.NodeID) {
		apart := 250*ms + w.upTo(250*ms)
		w.net.cutBoth(x, z, apart+3*s, false)
		w.net.cutBoth(y, z, apart+30*ms, false)
		w.after(apart, func() { w.loseLastWrite(id, w.machine(y), x, 100) })
	})
}

// loseLastWrite waits until a machine's last write is synced and holds an entry of a group. It then
// kills the process, and corrupts that entry.
func (w *World) loseLastWrite(id kv.PartitionID, m *machine, leader kv.NodeID, tries int) {
	p := m.alive()
	if p == nil || tries == 0 {
		return
	}
	at, newest := p.log.places[id], p.log.newest
	if p.log.busy || at.Segment != newest.Segment || at.Offset < newest.Offset || int(at.Len) < w.cfg.Load.ValueBytes {
		w.after(ms, func() { w.loseLastWrite(id, m, leader, tries-1) })
		return
	}
	w.after(ms, func() { w.net.cutBoth(leader, m.id, 3*s, false) }) // after the acknowledgment
	m.logFS.Crash(w.rng, wal.CrashKeep)
	m.crash(20 * ms)
	m.flip(fmt.Sprintf("%s/%016x.log", logDir, at.Segment), int64(at.Offset), int64(at.Offset+at.Len))
}

// lastWrite is like rejoin, but corrupts the last write of the log.
func lastWrite() *Scenario {
	c := rejoin()
	c.Name = "lastwrite"
	c.About = "a follower's last write is corrupted, only its leader has that too, and the leader is lost"
	c.Traps = []Trap{{"lastwrite", 4 * time.Second}}
	c.Partitions = 2
	return c
}

// goesBack is like rejoin, but rolls the log back instead of corrupting it.
func goesBack() *Scenario {
	c := rejoin()
	c.Name = "goesback"
	c.About = "a log rollback removes entries that only a follower and its leader have, and the leader is lost"
	c.Traps = []Trap{{"goesback", 4 * time.Second}}
	c.Partitions = 2
	c.Duration = 40 * time.Second
	return c
}

// frameMax is an upper bound on the bytes between the start of a batch and its first record.
const frameMax = 128

// someSegment picks a recent log segment. It returns its path and the number of its bytes that
// precede the newest batch.
func (m *machine) someSegment(newest wal.Position) (path string, used int64) {
	names, err := m.logFS.List(logDir)
	last := fmt.Sprintf("%016x.log", newest.Segment)
	// Skip spare segments and other files.
	names = slices.DeleteFunc(names, func(n string) bool { return n[0] < '0' || n[0] > '9' && n[0] < 'a' || n > last })
	if err != nil || len(names) == 0 {
		return "", 0
	}
	name := names[max(0, len(names)-1-m.w.rng.IntN(3))]
	path = logDir + "/" + name
	if name == last {
		return path, int64(newest.Offset) - frameMax
	}
	return path, m.logFS.FileSize(path)
}

// trapRollback reverts a machine's log to an older state, like a disk that acknowledged syncs
// without persisting them. It does so only once the engine has flushed beyond that state, so the
// node must detect the rollback. Otherwise the rollback would be undetectable.
func trapRollback(w *World) {
	m := w.victim()
	p := m.alive()
	if p == nil || m.dead {
		return
	}
	old, then := m.logFS.Clone(), p.log.written.clone()
	w.after(w.between(200*ms, 2*s), func() {
		if m.alive() != p || !p.knowsMore(then) {
			return
		}
		m.goBack(old, w.between(20*ms, 300*ms))
	})
}

// written summarizes the appends that a process has submitted to its log, by group.
type written struct {
	last   map[kv.PartitionID]kv.LogIndex // newest entry
	writes map[kv.PartitionID]int
}

func (x *written) add(a *replication.Append) {
	if x.last == nil {
		*x = written{map[kv.PartitionID]kv.LogIndex{}, map[kv.PartitionID]int{}}
	}
	x.writes[a.Partition()]++
	if n := len(a.Log.Entries); n > 0 {
		x.last[a.Partition()] = a.Log.Entries[n-1].Index
	}
}

func (x *written) clone() written { return written{maps.Clone(x.last), maps.Clone(x.writes)} }

// knowsMore reports whether the engine has flushed beyond an earlier state of the log, for every
// group that has written to the log since.
func (p *process) knowsMore(then written) bool {
	flushed := map[kv.PartitionID]kv.LogIndex{}
	err := p.applier.engine.FlushedReplicaStates(func(id kv.PartitionID, applied kv.LogIndex, _ kv.Term) {
		flushed[id] = applied
	})
	more := err == nil
	for id, n := range p.log.written.writes { // iteration order does not affect the result
		if n > then.writes[id] {
			more = more && flushed[id] > then.last[id] && then.last[id] > 0
		}
	}
	return more
}
