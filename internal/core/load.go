package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// LoadReport describes the load of one event loop. The loop sends it to the core's leader together
// with its Report. It is always complete, never incremental.
type LoadReport struct {
	Loop int
	// CPU is the utilization in thousandths. It is the higher of two values: the node's use of its
	// available CPUs, and the loop's use of one CPU.
	CPU           int
	OracleLatency time.Duration // best-case latency of a timestamp request; 0 if unknown
	Disk          kv.DiskSpace
	Partitions    []PartitionLoad
	Capacity      int  // thousandths of a CPU that the node may use; 0 if unknown
	Refusing      bool // the node refuses requests for overload; only with Capacity, and from version 13
}

// PartitionLoad describes the recent load on a partition's leader. Rates are per second.
type PartitionLoad struct {
	Partition         kv.PartitionID
	Requests          int
	Written           int64 // bytes written per second
	TimestampRequests int   // timestamp requests, plus transactions coordinated elsewhere
	Stored            int64 // total bytes of all versions, as in the less frequent LeaderReport
	Writers           []placement.WriteShare
}

// LeaderMoved notifies the core that an administrator has moved a partition's leader.
type LeaderMoved struct{ Partition kv.PartitionID }

const (
	// leaderCooldown is how long a moved leader stays on its node, unless the node is draining.
	leaderCooldown = kv.Instant(time.Minute)
	// recentTimestampWindow is how long after its last timestamp request a partition's leader is
	// not moved away from the oracle merely to balance leader counts.
	recentTimestampWindow = kv.Instant(5 * time.Minute)
	// demandTTL is how long reported request rates stay valid. It spans three report intervals.
	demandTTL          = kv.Instant(1500 * time.Millisecond)
	timestampGapMax    = kv.Instant(3 * time.Second)
	timestampSteadyMin = kv.Instant(2 * time.Second)
	// frequentTimestampRate is the number of timestamp requests per second from which a leader
	// moves to the oracle's node even on a fast network. Below it, the gain is not worth
	// concentrating leaders.
	frequentTimestampRate = 100
	// workMoveTTL is how long it takes for load reports to reflect a leader move.
	workMoveTTL = kv.Instant(5 * time.Second)
	// A node becomes overloaded when its CPU utilization stays above cpuHigh for cpuHighFor. It
	// remains overloaded until the utilization falls below cpuLow. Both are in thousandths.
	cpuHigh    = 750
	cpuLow     = 600
	cpuHighFor = kv.Instant(10 * time.Second)
	// overloadLasting is how long leader moves get to end an overload before replicas move.
	overloadLasting = kv.Instant(20 * time.Second)
	// strainTTL is how long after an overload a node attracts no leaders.
	strainTTL = kv.Instant(5 * time.Minute)
)

// overload tracks whether a node is overloaded.
type overload struct {
	since       kv.Instant // when utilization rose above cpuHigh; 0 if it is not above
	active      bool
	began, last kv.Instant // first and last moment of overloads less than strainTTL apart, or 0
}

func (o *overload) recent(now kv.Instant) bool { return o.last != 0 && now-o.last < strainTTL }

// leaderPlacement holds the inputs for deciding where a partition's leader should be.
type leaderPlacement struct {
	demand          demand
	work            averageWork
	refused         []refusedNode
	lastTimestampAt kv.Instant // last report with timestamp requests; 0 if none
	frequent        frequency
	timestampsSince kv.Instant             // since when reports have had timestamp requests without a long gap
	writers         []placement.WriteShare // localities of the writers as of lastTimestampAt
	cooldownUntil   kv.Instant
	crossings       crossings
	kept            bool // see LeaderReport.Kept
}

// frequency tracks whether a partition has recently sustained frequentTimestampRate for
// timestampSteadyMin.
type frequency struct {
	since, last kv.Instant // first and last of the consecutive reports with that rate
	until       kv.Instant
}

func (f *frequency) record(now kv.Instant, timestampRequests int) {
	if timestampRequests < frequentTimestampRate {
		return
	}
	if now-f.last > demandTTL {
		f.since = now
	}
	f.last = now
	if now-f.since >= timestampSteadyMin {
		f.until = now + recentTimestampWindow
	}
}

// demand holds the rates from a partition's last PartitionLoad, and their expiry time.
type demand struct {
	requests, timestampRequests int
	written                     int64
	until                       kv.Instant
}

// refusedNode is a node that failed to take over a partition's leadership, because its replica was
// too far behind or it did not respond.
type refusedNode struct {
	node  kv.NodeID
	until kv.Instant // when the node may be tried again
	count int        // number of earlier consecutive failures
}

// workMove is CPU load that has moved with a leader, and that load reports do not reflect yet.
type workMove struct {
	from, to kv.NodeID
	work     int
	until    kv.Instant
}

// LoadReport records the load that one event loop of a node has reported.
func (m *Machine) LoadReport(from kv.NodeID, r *LoadReport) {
	if m.lead != nil {
		m.lead.nodes.loadReport(from, r)
		m.lead.merges.noteLoad(r)
	}
}

func (nt *nodeTable) loadReport(from kv.NodeID, r *LoadReport) {
	ns := nt.byID[from]
	if ns == nil || r.Loop >= len(ns.loops) {
		return // no Report has been received from this loop yet
	}
	ns.loops[r.Loop].load = *r
	ns.loops[r.Loop].load.Partitions = nil
	for _, x := range r.Partitions {
		if nt.partitions.peek(x.Partition).leader != from {
			continue
		}
		nt.partitions.edit(x.Partition).size.stored = x.Stored
		p := &nt.partitions.edit(x.Partition).place
		p.demand = demand{
			requests:          x.Requests,
			timestampRequests: x.TimestampRequests,
			written:           x.Written,
			until:             nt.env.now + demandTTL,
		}
		if x.TimestampRequests > 0 {
			p.recordTimestampRequest(max(nt.env.now, 1))
			p.writers = x.Writers
		}
		p.frequent.record(nt.env.now, x.TimestampRequests)
		p.work.record(nt.env.now, from, x)
	}
}

// refuse excludes a node as the partition's leader for a backoff period, which doubles if the node
// has also failed recently.
func (p *leaderPlacement) refuse(n kv.NodeID, now kv.Instant, pause time.Duration) {
	var kept []refusedNode // a running plan may be reading the old slice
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

// refusedBy returns the nodes that are still in their backoff period.
func (p *leaderPlacement) refusedBy(now kv.Instant) (nodes []kv.NodeID) {
	for _, x := range p.refused {
		if now < x.until {
			nodes = append(nodes, x.node)
		}
	}
	return nodes
}

func (p *leaderPlacement) recordTimestampRequest(now kv.Instant) {
	if p.lastTimestampAt == 0 || now-p.lastTimestampAt > timestampGapMax {
		p.timestampsSince = now
	}
	p.lastTimestampAt = now
}

// requestsTimestamps reports whether a partition has been requesting timestamps for at least
// timestampSteadyMin. A shorter burst is not worth a leader move, and its CPU cost does not show in
// the load reports yet.
func (p *leaderPlacement) requestsTimestamps(now kv.Instant) bool {
	return p.lastTimestampAt != 0 && now-p.lastTimestampAt <= timestampGapMax &&
		now-p.timestampsSince >= timestampSteadyMin
}

// LeaderMoved records that an administrator has moved a leader, so that the planner leaves it in
// place for a while.
func (m *Machine) LeaderMoved(x LeaderMoved) {
	if m.lead == nil {
		return
	}
	if _, ok := m.state.partition(x.Partition); ok {
		p := &m.lead.partitions.edit(x.Partition).place
		p.cooldownUntil = m.lead.env.now + leaderCooldown
		p.crossings = crossings{} // the leader did not leave because of a fault
		m.lead.plans.handoverAt = p.cooldownUntil
	}
}

// load combines the load reports of all event loops of a node.
func (ns *nodeState) load() (l placement.NodeLoad) {
	for i := range ns.loops {
		x := &ns.loops[i].load
		l.CPU = max(l.CPU, x.CPU)
		l.Refusing = l.Refusing || x.Refusing
		l.Capacity = max(l.Capacity, min(x.Capacity, loopCapacity*len(ns.loops)))
		if x.OracleLatency != 0 && (l.OracleLatency == 0 || x.OracleLatency < l.OracleLatency) {
			l.OracleLatency = x.OracleLatency
		}
	}
	l.Overloaded = ns.overload.active
	return l
}

// updateOverload updates each node's overload state from its CPU utilization.
func (nt *nodeTable) updateOverload() {
	now := nt.env.listened
	nt.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		ns := nt.node(n.ID)
		o, cpu := &ns.overload, ns.load().CPU
		switch {
		case cpu <= cpuHigh:
			o.since = 0
		case o.since == 0:
			o.since = max(now, 1)
		}
		continues := o.active && cpu >= cpuLow
		begins := o.since != 0 && now-o.since >= cpuHighFor
		o.active = continues || begins
		if o.active {
			if !o.recent(now) {
				o.began = now
			}
			o.last = now
		}
		return true
	})
}

// estimatedLoad returns a node's reported load, adjusted for recent leader moves.
func (nt *nodeTable) estimatedLoad(n kv.NodeID, ns *nodeState) placement.NodeLoad {
	l, o := ns.load(), ns.overload
	l.Lasting = o.active && o.last-o.began >= overloadLasting
	l.Strained = o.recent(nt.env.listened)
	for _, x := range nt.workMoves {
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

// currentDemand returns the partition's request rates. They expire because load reports omit idle
// partitions.
func (p *leaderPlacement) currentDemand(now kv.Instant) demand {
	if now >= p.demand.until {
		return demand{}
	}
	return p.demand
}

// load returns the partition's load in the form that the planner uses.
func (p *leaderPlacement) load(now kv.Instant) placement.PartitionLoad {
	load := placement.PartitionLoad{
		Requests: p.currentDemand(now).requests,
		Frequent: now < p.frequent.until,
		Rests:    now < p.cooldownUntil,
	}
	load.Rising = !load.Frequent && p.currentDemand(now).timestampRequests >= frequentTimestampRate
	work := p.work.current(now)
	load.LeaderWork = work.leader
	load.ReplicaWork = work.replica
	if p.requestsTimestamps(now) {
		load.TimestampRequests = p.currentDemand(now).timestampRequests
	}
	load.Drew = p.lastTimestampAt != 0 && now-p.lastTimestampAt < recentTimestampWindow
	if load.Drew {
		load.Writers = p.writers
	}
	return load
}

// addWorkMove records the CPU load that an operator moves with a leader.
func (nt *nodeTable) addWorkMove(x *placement.Operator) {
	if x.Work > 0 {
		nt.workMoves = append(nt.workMoves, workMove{
			from:  x.Old,
			to:    x.Node,
			work:  x.Work,
			until: nt.env.now + workMoveTTL,
		})
	}
}

// expireWorkMoves discards the moves that the load reports reflect by now.
func (nt *nodeTable) expireWorkMoves() {
	nt.workMoves = slices.DeleteFunc(nt.workMoves, func(x workMove) bool { return nt.env.now >= x.until })
}
