package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// LoadReport is what one loop of a node tells the leader of the core of its work, together with its reports. It always
// says all.
type LoadReport struct {
	Loop       int
	CPU        int           // in use, in thousandths: of what the node may use, or of the loop's one CPU, whichever is more
	Draw       time.Duration // how long a draw takes at best; 0 = not known
	Disk       kv.DiskSpace
	Partitions []PartitionLoad
}

// PartitionLoad is what a partition's leader was asked for lately, a second.
type PartitionLoad struct {
	Partition kv.PartitionID
	Requests  int
	Written   int64 // bytes
	Draws     int   // and parts of transactions that others coordinate
	Stored    int64 // no rate: as in LeaderReport, which comes less often
	Writers   []placement.WriteShare
}

// LeaderMoved says that an administrator has the leader of a partition moved.
type LeaderMoved struct{ Partition kv.PartitionID }

const (
	leaderCooldown   = kv.Instant(time.Minute)             // for so long a leader stays that was moved, unless its node is to stop
	recentDrawWindow = kv.Instant(5 * time.Minute)         // for so long after its last draw a partition is not moved away from the oracle for an even number of leaders
	demandTTL        = kv.Instant(1500 * time.Millisecond) // three reports
	drawGapMax       = kv.Instant(3 * time.Second)
	drawSteadyMin    = kv.Instant(2 * time.Second)
	workMoveTTL      = kv.Instant(5 * time.Second)  // then nodes report the work that came or went with a leader
	cpuHigh          = 750                          // thousandths: a node that uses more all the time is overloaded
	cpuLow           = 600                          // until it uses less
	cpuHighFor       = kv.Instant(10 * time.Second) // all the time
)

// overload is whether a node has too much to do.
type overload struct {
	since kv.Instant // when it began to use more than cpuHigh; 0 = it does not
	now   bool
}

// leaderPlace is what keeps the leader of a partition where it is.
type leaderPlacement struct {
	demand        demand
	refused       []refusedNode
	lastDrawAt    kv.Instant             // when it was last reported to draw timestamps; 0 = never
	drawingSince  kv.Instant             // when it began to, without a pause
	writers       []placement.WriteShare // where its writes came from then
	cooldownUntil kv.Instant
}

// demand is a partition's last PartitionLoad.
type demand struct {
	requests, draws int
	written         int64
	until           kv.Instant
}

// refusedNode is one that could not take a partition's leadership over: its replica lacks too much, or it did not answer.
type refusedNode struct {
	node  kv.NodeID
	until kv.Instant // then it may be asked again
	count int        // of failures in a row before this one
}

// workMove is work that has moved along with a leader, and that the nodes' reports do not show yet.
type workMove struct {
	from, to kv.NodeID
	work     int
	until    kv.Instant
}

// LoadReport learns how much a node has to do.
func (m *Machine) LoadReport(from kv.NodeID, r *LoadReport) {
	if m.lead != nil {
		m.lead.members.loadReport(from, r)
	}
}

func (m *members) loadReport(from kv.NodeID, r *LoadReport) {
	ns := m.nodes[from]
	if ns == nil || r.Loop >= len(ns.loops) {
		return // its first report comes first
	}
	ns.loops[r.Loop].load = *r
	ns.loops[r.Loop].load.Partitions = nil
	for _, x := range r.Partitions {
		if m.partitions.peek(x.Partition).leader != from {
			continue
		}
		m.partitions.edit(x.Partition).size.stored = x.Stored
		p := &m.partitions.edit(x.Partition).place
		p.demand = demand{requests: x.Requests, draws: x.Draws, written: x.Written, until: m.env.now + demandTTL}
		if x.Draws > 0 {
			p.recordDraw(max(m.env.now, 1))
			p.writers = x.Writers
		}
	}
}

// refuse leaves a node alone for a pause, which doubles if it has failed not long ago.
func (p *leaderPlacement) refuse(n kv.NodeID, now kv.Instant, pause time.Duration) {
	var kept []refusedNode // a plan may be reading the old list
	count := 0
	for _, x := range p.refused {
		switch {
		case now >= x.until.Add(2*pause):
		case x.node == n:
			count = min(x.count+1, doublingsUrgentMax)
		default:
			kept = append(kept, x)
		}
	}
	p.refused = append(kept, refusedNode{n, now.Add(pause << count), count})
}

// refusedBy are the nodes that are left alone still.
func (p *leaderPlacement) refusedBy(now kv.Instant) (nodes []kv.NodeID) {
	for _, x := range p.refused {
		if now < x.until {
			nodes = append(nodes, x.node)
		}
	}
	return nodes
}

func (p *leaderPlacement) recordDraw(now kv.Instant) {
	if p.lastDrawAt == 0 || now-p.lastDrawAt > drawGapMax {
		p.drawingSince = now
	}
	p.lastDrawAt = now
}

// drawing reports whether a partition has drawn timestamps for a while. What is over sooner is not worth a move, and nodes
// do not show yet how much work it is.
func (p *leaderPlacement) drawing(now kv.Instant) bool {
	return p.lastDrawAt != 0 && now-p.lastDrawAt <= drawGapMax && now-p.drawingSince >= drawSteadyMin
}

// LeaderMoved learns that an administrator has moved a leader: it stays there for a while.
func (m *Machine) LeaderMoved(x LeaderMoved) {
	if m.lead == nil {
		return
	}
	if _, ok := m.state.partition(x.Partition); ok {
		m.lead.partitions.edit(x.Partition).place.cooldownUntil = m.lead.env.now + leaderCooldown
	}
}

// load is what all loops of a node say.
func (ns *nodeState) load() (l placement.NodeLoad) {
	for i := range ns.loops {
		x := &ns.loops[i].load
		l.CPU = max(l.CPU, x.CPU)
		if x.Draw != 0 && (l.Draw == 0 || x.Draw < l.Draw) {
			l.Draw = x.Draw
		}
	}
	l.Overloaded = ns.overload.now
	return l
}

// updateOverload looks how long each node has had too much to do.
func (m *members) updateOverload() {
	now := m.env.listened
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		ns := m.node(n.ID)
		o, cpu := &ns.overload, ns.load().CPU
		switch {
		case cpu <= cpuHigh:
			o.since = 0
		case o.since == 0:
			o.since = max(now, 1)
		}
		o.now = o.now && cpu >= cpuLow || o.since != 0 && now-o.since >= cpuHighFor
		return true
	})
}

// estimatedLoad is what a node has to do, by its reports and what has moved since.
func (m *members) estimatedLoad(n kv.NodeID, ns *nodeState) placement.NodeLoad {
	l := ns.load()
	for _, x := range m.workMoves {
		switch n {
		case x.from:
			l.CPU -= x.work
		case x.to:
			l.CPU += x.work
			l.Coming += x.work
		}
	}
	return l
}

// asked is what a partition is asked for now: reports leave idle ones out.
func (p *leaderPlacement) currentDemand(now kv.Instant) demand {
	if now >= p.demand.until {
		return demand{}
	}
	return p.demand
}

// load is that of a partition for the planner.
func (p *leaderPlacement) load(now kv.Instant) placement.PartitionLoad {
	load := placement.PartitionLoad{Requests: p.currentDemand(now).requests, Rests: now < p.cooldownUntil}
	if p.drawing(now) {
		load.Draws = p.currentDemand(now).draws
	}
	if load.Drew = p.lastDrawAt != 0 && now-p.lastDrawAt < recentDrawWindow; load.Drew {
		load.Writers = p.writers
	}
	return load
}

// addWorkMove notes what an operator moves along with a leader.
func (m *members) addWorkMove(x *placement.Operator) {
	if x.Work > 0 {
		m.workMoves = append(m.workMoves, workMove{from: x.Old, to: x.Node, work: x.Work, until: m.env.now + workMoveTTL})
	}
}

// expireWorkMoves forgets the moves that the reports show by now.
func (m *members) expireWorkMoves() {
	m.workMoves = slices.DeleteFunc(m.workMoves, func(x workMove) bool { return m.env.now >= x.until })
}
