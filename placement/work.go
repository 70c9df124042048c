package placement

import "github.com/kvd-db/kvd/kv"

// Measured CPU utilization cannot compare busy nodes: it stops at 100%, and a node with few requests
// spends more on each, because its batches are smaller. The planner therefore adds up the estimated
// work of each node's replicas. A node's level is its work divided by its capacity, scaled so that
// the levels of all nodes account for the CPU time that the cluster uses (rule Z8).

const (
	// levelPerCPU converts a utilization, in thousandths, to a level, in millionths.
	levelPerCPU = 1000
	// oracleShare is the number of writes whose timestamps cost the oracle as much as one write costs
	// a replica.
	oracleShare = 10
	// A move must leave its target below the previous level of its source by 1/levelMargin of that
	// level, so that noise does not reverse it. The margin is at least 1/movedMargin of the moved work,
	// so that a hot key does not follow small differences in the nodes' other work.
	levelMargin, movedMargin = 20, 4
	// A replica with at most 1/negligibleShare of the mean work per replica counts as idle.
	negligibleShare = 20
)

// workload summarizes the cluster's work. It is zero if work or capacities are unknown.
type workload struct {
	mean       int64 // level of each eligible node if the work were spread perfectly
	negligible int64 // the most work that counts as none
	fits       bool  // the oracle's node has room for the leaders of all written partitions
	covered    bool  // it has voters for nearly all of them
}

// burden is a node's work, including the effects of running and planned operators.
type burden struct {
	work     int64
	unit     float64 // level per unit of work; 0 if unknown
	shedding bool    // a replica with work is leaving the node
	helped   bool    // a leader move will lower the node's level, now or after a cooldown
}

func (n *Node) levelOf(work int64) int64 { return int64(float64(work) * n.unit) }

func (n *Node) level() int64 { return n.levelOf(n.work) }

func percent(level int64) int64 { return level / (10 * levelPerCPU) }

// weigh computes the nodes' levels. It must precede the accounting of running operators.
func (p *planner) weigh(all []partition) {
	var total, leaving, replicas, used, capacity int64
	add := func(n *Node, work int64) {
		if n != nil {
			n.work = n.work + work
			total = total + work
		}
	}
	for i := range all {
		part := &all[i]
		replicas += int64(len(part.Descriptor.Replicas))
		if part.Load.LeaderWork == 0 {
			continue
		}
		add(part.leader, part.Load.LeaderWork)
		add(p.oracle, part.Load.ReplicaWork/oracleShare)
		for _, r := range part.Descriptor.Replicas {
			add(p.node(r.Node), part.Load.ReplicaWork)
		}
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		if n.Liveness == kv.NodeLive {
			used += int64(n.Load.CPU) * int64(n.Load.Capacity)
		}
		if n.Leaving {
			leaving += n.work
		}
		if n.eligible() {
			capacity += int64(n.Load.Capacity)
		}
	}
	if total == 0 || used <= 0 || capacity == 0 {
		return
	}
	for i := range p.nodes {
		if n := &p.nodes[i]; n.Load.Capacity > 0 {
			// used/total is the CPU time that one unit of work costs, averaged over the cluster.
			// Dividing by the capacity turns it into a share of this node.
			n.unit = levelPerCPU * float64(used) / float64(total) / float64(n.Load.Capacity)
		}
	}
	p.load = workload{mean: levelPerCPU * used / capacity, negligible: total / replicas / negligibleShare}
	// Work that is still on leaving nodes would raise the mean above every remaining node, and hide
	// the differences between them.
	if leaving > 0 {
		p.load.mean = max(1, int64(float64(p.load.mean)*float64(total-leaving)/float64(total)))
	}
	if p.oracle != nil {
		p.weighGathering(all)
	}
}

// weighGathering decides whether the written partitions as a whole suit the oracle's node.
func (p *planner) weighGathering(all []partition) {
	var written, absent int64
	for i := range all {
		if part := &all[i]; part.Load.Drew {
			written += part.Load.LeaderWork
			if _, has := part.Descriptor.ReplicaOn(p.oracle.Node); !has {
				absent += part.Load.LeaderWork
			}
		}
	}
	p.load.fits = p.oracle.levelOf(written) <= cpuRoom*levelPerCPU
	p.load.covered = 10*absent <= written
}

func (p *planner) weighed() bool { return p.load.mean > 0 }

// mayGather reports whether n may take leaders from another node for the sake of their timestamps
// (rule Z11). On a fast network, gathering only some of the leaders gains little and slows the oracle.
func (p *planner) mayGather(n, from *Node) bool {
	return !n.Load.Strained &&
		(n != p.oracle || !p.weighed() || p.load.fits && (p.load.covered || n.closerToOracle(from)))
}

// accountWork moves the work that an operator will move, unless the descriptor already shows it.
func (p *planner) accountWork(part *partition, o Operator) {
	to, old := p.node(o.Node), p.node(o.Old)
	if to == nil {
		return
	}
	if part.leader != nil && (o.Kind == MoveLeader || o.Kind == ReplaceReplica && o.Cause == ForLoad) {
		part.leader.work -= part.Load.LeaderWork
		to.work += part.Load.LeaderWork
	}
	if o.Kind != AddReplica && o.Kind != ReplaceReplica {
		return
	}
	if _, has := part.Descriptor.ReplicaOn(o.Node); !has {
		to.work += part.Load.ReplicaWork
	}
	if _, has := part.Descriptor.ReplicaOn(o.Old); has && old != nil {
		old.work -= part.Load.ReplicaWork
		old.shedding = old.shedding || o.Cause == ForLoad || part.workOn(old) > p.load.negligible
	}
}

// workOn returns the work of the partition's replica on a node.
func (part *partition) workOn(n *Node) int64 {
	if n == part.leader {
		return part.Load.LeaderWork + part.Load.ReplicaWork
	}
	return part.Load.ReplicaWork
}

// relief returns by how much moving work lowers the higher level of two nodes. It returns 0 if the
// move lacks the margin (rule Z10). For example, with equal capacities and levels of 90 and 50,
// moving 20 gives 70 and 70, a relief of 20. Moving 35 is refused: the target would end at 85,
// within a quarter of the moved work of the source's 90.
func relief(from, to *Node, work int64) int64 {
	// Refused requests are not counted as work. Such a node's level shows only how much it can serve,
	// and would not rise with more leaders (rule Z23).
	if to.Load.Overloaded && to.Load.Refusing {
		return 0
	}
	before, after := from.level(), to.levelOf(to.work+work)
	if to.unit == 0 || after+max(before/levelMargin, from.levelOf(work)/movedMargin) > before {
		return 0
	}
	return before - max(after, from.levelOf(from.work-work))
}

// tolerates reports whether work may move in order to even out counts or bytes. Such a move must
// never give a reason for a move in the other direction (rule Z10).
func (p *planner) tolerates(from, to *Node, work int64) bool {
	comfortable := !to.Load.Strained && to.levelOf(to.work+work) <= cpuFull*levelPerCPU
	return !p.weighed() || work <= p.load.negligible || comfortable || relief(from, to, work) > 0
}

// toleratesReplica is like tolerates for a replica. If it leads, any voter may succeed it.
func (p *planner) toleratesReplica(part *partition, from, to *Node) bool {
	for _, n := range part.voters {
		if from == part.leader && n != from && !p.tolerates(from, n, part.Load.LeaderWork) {
			return false
		}
	}
	return p.tolerates(from, to, part.workOn(from))
}
