package placement

import (
	"cmp"
	"fmt"
	"slices"
)

// An overloaded node with more than its share of the work sheds some, by the cheapest remedy that
// helps: it moves leaders, then replicas, and then splits partitions (rule Z9).

const (
	// A node sheds leaders if its level exceeds the mean by leaderExcess percent. Copies and splits
	// cost more. They begin at settledExcess percent and continue down to replicaExcess, so that noise
	// does not restart them.
	leaderExcess, replicaExcess, settledExcess = 8, 15, 30
	// A partition is not split for its work if its leader needs less than 1/splitShare of the mean
	// level. This bounds the number of splits by the number of nodes.
	splitShare = 4
	// Overloaded voters justify a split only if the leader's work alone exceeds the mean level by
	// loneExcess percent. Otherwise the smaller batches of two partitions would cost more than it gains.
	loneExcess = 50
	// A replica is not copied for its work if that is below 1/copyShare of its node's mean per replica.
	// The relief would be smaller than the noise, and the balancer of counts would then undo the move.
	copyShare = 4
	// cpuBusy is the utilization above which the core begins to regard a node as overloaded.
	cpuBusy = 750
	// cpuNoise is the difference in measured utilization that overrules the estimates of work.
	cpuNoise = 100
)

func (p *planner) exceeds(level, excess int64) bool { return 100*level > (100+excess)*p.load.mean }

func (p *planner) copyExcess() int64 {
	if p.view.Settled {
		return settledExcess
	}
	return replicaExcess
}

// burdened returns the overloaded nodes that exceed the mean level by excess percent, highest first.
func (p *planner) burdened(excess int64) (all []*Node) {
	for i := range p.nodes {
		if n := &p.nodes[i]; n.Load.Overloaded && n.Load.CPU > cpuBusy && n.eligible() && p.exceeds(n.level(), excess) {
			all = append(all, n)
		}
	}
	slices.SortStableFunc(all, func(a, b *Node) int { return cmp.Compare(b.level(), a.level()) })
	return all
}

// canRelieve reports whether n is in the region of from, and is not measurably busier. Localities
// take precedence over timestamp latencies, because overload makes a node appear far from the oracle.
func (n *Node) canRelieve(from *Node) bool {
	near := n.Locality == from.Locality || n.place[0] == from.place[0] ||
		n.Load.OracleLatency != 0 && n.sameRegion(from)
	return near && !n.Resting && min(n.Load.CPU, 1000) <= from.Load.CPU+cpuNoise
}

// busiest returns up to sampleMax of the partitions, those with the most work on a node first.
func (p *planner) busiest(parts []*partition, n *Node) (all []*partition) {
	for _, part := range parts {
		if part.workOn(n) > p.load.negligible && !part.touched && !part.system() {
			all = append(all, part)
		}
	}
	slices.SortStableFunc(all, func(a, b *partition) int { return cmp.Compare(b.workOn(n), a.workOn(n)) })
	return all[:min(len(all), sampleMax)]
}

func workReason(from, to *Node, work int64) string {
	return fmt.Sprintf("node %d has work for %d%% of its CPUs, and node %d for %d%%; this partition accounts for %d%%",
		from.Node, percent(from.level()), to.Node, percent(to.level()), percent(from.levelOf(work)))
}

// shedLeaders moves leaders from burdened nodes to the voters that relieve them most.
func (p *planner) shedLeaders() {
	for _, from := range p.burdened(leaderExcess) {
		for _, part := range p.busiest(from.leads, from) {
			if p.view.LoadMovesMax == 0 || !p.exceeds(from.level(), leaderExcess) {
				break
			}
			work := part.Load.LeaderWork
			to := lightest(part.voters, from, work, part.mayLead)
			if to == nil {
				continue
			}
			from.helped = true
			if !part.Load.Rests && p.used.loadMoves < p.view.LoadMovesMax {
				p.moveLeader(part, to, ForLoad, workReason(from, to, work))
			}
		}
	}
}

// lightest returns the node that would have the lowest level with the given work, among those that
// are fit and would relieve from. It returns nil if there is none.
func lightest(nodes []*Node, from *Node, work int64, fit func(*Node) bool) (best *Node) {
	for _, n := range nodes {
		if (best == nil || n.levelOf(n.work+work) < best.levelOf(best.work+work)) &&
			relief(from, n, work) > 0 && n.canRelieve(from) && fit(n) {
			best = n
		}
	}
	return best
}

// hasRoom reports whether a node is below the mean level. Regions without leaders lower that mean, so
// across regions it suffices that the node has spare CPU.
func (p *planner) hasRoom(n *Node) bool {
	return n.level() < p.load.mean || p.ranked && n.Load.CPU < cpuRoom
}

// underused returns the eligible nodes that have room. In a large cluster, each round returns a
// different subset.
func (p *planner) underused() (all []*Node) {
	for i := 0; i < len(p.nodes) && len(all) < sampleMax; i++ {
		if n := &p.nodes[(i+p.view.Round*sampleMax)%len(p.nodes)]; n.eligible() && p.hasRoom(n) {
			all = append(all, n)
		}
	}
	return all
}

// mayReplace reports whether the partition's replica on from may move to another node for its work.
// A leader's replica takes the leadership along, so it stays in its region.
func (part *partition) mayReplace(from, to *Node) bool {
	if from == part.leader && (to.preference < from.preference || to.apart(from)) {
		return false
	}
	return !part.Pinned && to.Takes(part.Partition, ForBalance) &&
		part.keepsSpread(from, to) && part.keepsPreferred(from, to)
}

// shedReplicas moves one replica at a time off each burdened node that leader moves do not help. It
// chooses the most relief per byte. A leader's replica takes the leadership along.
func (p *planner) shedReplicas() {
	targets := p.underused()
	for _, from := range p.burdened(p.copyExcess()) {
		if !from.Load.Lasting || from.helped || from.shedding || !p.mayMove() {
			continue
		}
		var best *partition
		var target *Node
		most := 0.0
		for _, part := range p.busiest(from.holds, from) {
			// The list is sorted by work, so all remaining replicas are too small as well (see
			// copyShare).
			if copyShare*part.workOn(from)*int64(from.Replicas) < from.work {
				break
			}
			if !part.changeable() || part.leader == from && part.Load.Rests {
				continue
			}
			to := lightest(targets, from, part.workOn(from), func(n *Node) bool {
				return part.mayReplace(from, n) && !p.saturated(n, ForBalance)
			})
			if to == nil {
				continue
			}
			// meanBytesMin keeps the divisor above 0, and tiny partitions from winning by size
			// alone.
			if score := float64(relief(from, to, part.workOn(from))) / float64(part.Bytes+meanBytesMin); score > most {
				best, target, most = part, to, score
			}
		}
		if best == nil {
			continue
		}
		o := Operator{
			Kind: ReplaceReplica, Cause: ForBalance, Old: from.Node, Node: target.Node,
			Reason: workReason(from, target, best.workOn(from)),
		}
		if best.leader == from {
			o.Cause = ForLoad
		}
		p.emit(best, o)
	}
}

// splitByWork splits a large partition of each burdened node that no move helps, provided that
// another node has room for a part of it. A partition that would burden a node by itself does not
// wait for the moves. Its leader declines if the work is on one key.
func (p *planner) splitByWork() {
	targets := p.underused()
	for _, from := range p.burdened(p.copyExcess()) {
		for _, part := range p.busiest(from.leads, from) {
			work := part.workOn(from)
			waits := (from.helped || from.shedding) && !p.exceeds(from.levelOf(work), replicaExcess)
			if !from.Load.Lasting || waits || splitShare*from.levelOf(part.Load.LeaderWork) < p.load.mean {
				break
			}
			if !p.maySplitByWork(part) {
				continue
			}
			// Room for a half is too much to ask, because further splits may follow.
			lone := p.exceeds(from.levelOf(part.Load.LeaderWork), loneExcess)
			to := lightest(targets, from, part.Load.LeaderWork/8, func(n *Node) bool {
				return slices.Contains(part.voters, n) && part.mayLead(n) && (lone || !n.Load.Overloaded) ||
					part.mayReplace(from, n)
			})
			if to != nil {
				p.emit(part, Operator{Kind: Split, Cause: ForLoad, Node: from.Node, Reason: workReason(from, to, work)})
				break
			}
		}
	}
}
