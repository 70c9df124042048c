package sim

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// The traps in this file replace one machine's disks with an older copy, or remove the newest part
// of its log. They corrupt no data.

// image is a copy of a machine's disks.
type image struct {
	log         *wal.MemFS
	engine      *mvcc.MemFS
	incarnation uint64
}

func (m *machine) image() image {
	i := image{m.logFS.Clone(), mvcc.CrashClone(m.engineFS), m.incarnation}
	i.log.Crash(m.w.rng, wal.CrashLose)
	return i
}

// restore crashes the machine and restarts it from an image after d.
func (m *machine) restore(i image, d ns) {
	w := m.w
	w.traps.flipped[m.id] = true
	w.trace.note(48, uint64(m.id))
	w.trace.line("node %d: its disks are an older image of themselves", m.id)
	w.hist.counts["older image"]++
	m.crash(d)
	m.logFS = i.log
	m.engineFS = i.engine
	m.incarnation = i.incarnation
}

// loseSegments deletes the log segments starting at from. It does nothing and returns false if no
// segment would remain.
func (m *machine) loseSegments(from uint64) bool {
	names, err := m.logFS.List(logDir)
	if err != nil {
		return false
	}
	first := fmt.Sprintf("%016x.log", from)
	var lost []string
	left := 0
	for _, n := range names {
		switch {
		case len(n) != len(first) || n[len(n)-4:] != ".log":
		case n < first:
			left++
		default:
			lost = append(lost, n)
		}
	}
	if left == 0 {
		return false
	}
	for _, n := range lost {
		_ = m.logFS.Remove(logDir + "/" + n)
	}
	_ = m.logFS.SyncDir(logDir)
	w := m.w
	w.traps.flipped[m.id] = true
	w.trace.note(49, uint64(m.id), from)
	w.trace.line("node %d: the log has lost segment %d and what follows", m.id, from)
	w.hist.counts["segments lost"]++
	return true
}

// trapShortened is like trapRejoin, but deletes the newest log segments. The remaining segments are
// intact, and do not themselves reveal the loss.
func trapShortened(w *World, _ kv.PartitionID, x, y, z kv.NodeID) {
	w.partFrom(x, y, z, func(y, z kv.NodeID) {
		apart := 250*ms + w.upTo(250*ms)
		w.net.cutBoth(x, z, apart+3*s, false)
		w.net.cutBoth(y, z, apart+30*ms, false)
		w.after(apart, func() {
			m := w.machine(y)
			p := m.alive()
			if w.phase.calm || p == nil || m.dead || p.log.newest.Segment == 0 {
				return
			}
			newest := p.log.newest.Segment
			w.net.cutBoth(x, y, 3*s, false)
			m.crash(20 * ms)
			m.loseSegments(newest)
		})
	})
}

// trapOlder isolates z, so that acknowledged writes exist only on x and y, and then restores y from
// an older image. Only x knows which entries y has lost. It must tell y before y may vote again,
// and is then disconnected.
func trapOlder(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	const (
		back = 20 * ms
		told = 560 * ms // less than the time for which a restarted node refuses to vote
	)
	w.partFrom(x, y, z, func(y, z kv.NodeID) {
		m := w.machine(y)
		p := m.alive()
		if p == nil || m.dead {
			return
		}
		old, apart := m.image(), 250*ms+w.upTo(250*ms)
		w.net.cutBoth(x, z, apart+back+told+3*s, false)
		w.net.cutBoth(y, z, apart+back+told, false)
		w.after(apart, func() {
			if w.phase.calm || m.alive() != p || !w.leads(x, id) || !w.leads(x, kv.SystemPartition) {
				return // no leader could tell y about losses in a group that y led
			}
			m.restore(old, back)
			w.after(back+told, func() { w.net.cutBoth(x, y, 3*s, false) })
		})
	})
}

// trapForgetful restores the leader x from an older image. The writes that x has acknowledged since
// then survive only on y, because z missed them. y must be elected before x may vote, and must not
// wait while z campaigns repeatedly.
func trapForgetful(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	if w.traps.victim == 0 {
		w.traps.victim = x
	}
	if w.traps.victim != x {
		w.transfer(id, w.traps.victim)
		return
	}
	w.transfer(kv.SystemPartition, x)
	w.after(100*ms, func() {
		m := w.machine(x)
		p := m.alive()
		if p == nil || m.dead || !w.leads(x, id) || !w.leads(x, kv.SystemPartition) {
			return
		}
		old, apart := m.image(), 250*ms+w.upTo(250*ms)
		w.net.cutBoth(x, z, apart, false)
		w.net.cutBoth(y, z, apart, false)
		w.after(apart, func() {
			if !w.phase.calm && m.alive() == p {
				m.restore(old, 20*ms)
			}
		})
	})
}

// trapAncient restores a machine from an image that predates several replica moves. The image
// contains replicas that have moved away, and lacks replicas that were added. All other machines
// stay healthy.
func trapAncient(w *World) {
	m := w.victim()
	p := m.alive()
	if p == nil || m.dead {
		return
	}
	old := m.image()
	for range 3 {
		w.after(w.upTo(3*s), w.moveReplica)
	}
	w.after(w.between(5*s, 8*s), func() {
		if !w.phase.calm && m.alive() == p {
			m.restore(old, w.between(20*ms, 300*ms))
		}
	})
}

// leads reports whether a node is the leader of a partition.
func (w *World) leads(n kv.NodeID, id kv.PartitionID) bool {
	p, _ := w.leader(id)
	return p != nil && p.m.id == n
}

// shortened is like rejoin, but deletes the newest log segments.
func shortened() *Scenario {
	c := rejoin()
	c.Name = "shortened"
	c.About = "a follower loses log segments with entries that only its leader also has, and the leader is lost"
	c.Traps = []Trap{{"shortened", 4 * time.Second}}
	c.Partitions = 2
	return c
}

// older is like rejoin, but restores a follower from an older disk image.
func older() *Scenario {
	c := rejoin()
	c.Name = "older"
	c.About = "a follower restarts from an older disk image, and the leader that has the missing entries is lost"
	c.Traps = []Trap{{"older", 5 * time.Second}}
	c.Partitions = 1
	return c
}

// forgetful is like older, but restores the leader.
func forgetful() *Scenario {
	c := rejoin()
	c.Name = "forgetful"
	c.About = "a leader restarts from an older disk image, and only one follower has the missing entries"
	c.Traps = []Trap{{"forgetful", 2500 * time.Millisecond}}
	c.Partitions = 1
	return c
}

// ancient restores a machine from old disk images while replicas move.
func ancient() *Scenario {
	c := base("ancient", "a machine restarts from a disk image that predates several replica moves")
	c.Nodes = 5
	c.Process = ProcessFaults{Flush: 300 * time.Millisecond}
	c.Links = LinkFaults{}
	c.Traps = []Trap{{"ancient", 12 * time.Second}}
	c.Duration = 40 * time.Second
	return c
}
