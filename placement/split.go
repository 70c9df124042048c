package placement

import (
	"cmp"
	"fmt"
	"slices"
)

// SplitRights specifies which split and sample orders a partition's leader may currently be sent.
type SplitRights struct{ BySize, ByLoad, Sample bool }

// A partition is hot if it serves at least 100 requests per second, and at least a quarter of the
// requests on its leader's node.
const hotRequests, hotShare = 100, 4

func (part *partition) hot() bool {
	return part.Load.Requests >= hotRequests && part.Load.Requests*hotShare >= part.leader.requests
}

// splits reports whether a partition can be split now. An unresponsive voter does not prevent a
// split, because partitions keep growing while a node is down.
func (p *planner) splits(part *partition) bool {
	return p.view.PartitionBytes > 0 && p.used.splits < p.view.SplitsMax && part.changeable() && part.learners == 0
}

// passingNodes is the size of a cluster on its way from one node to three. Its partitions have one
// voter at first, so the second node would otherwise trigger the postponed splits.
const passingNodes = 2

// sizeLimit returns the size above which a partition is split, in a cluster of so many nodes. While all
// of them store it, a split adds no space, and only makes transactions distributed. However, each disk
// must be able to take a snapshot of it, with its old versions, beside the replica (rule X20).
func (p *planner) sizeLimit(part *partition, nodes int) int64 {
	cramped := func(n *Node) bool { return n.Disk.Total != 0 && n.spare(part.Partition) < part.Bytes }
	if nodes > max(part.Want, passingNodes) || slices.ContainsFunc(part.voters, cramped) {
		return p.view.PartitionBytes
	}
	return max(p.view.PartitionBytes, p.view.PartitionBytesEverywhere)
}

// splitBySize splits the partitions that exceed their size limits, largest first.
func (p *planner) splitBySize() {
	nodes := 0
	for i := range p.nodes {
		if n := &p.nodes[i]; !n.lost() && !n.Leaving && !n.Unsteady {
			nodes++
		}
	}
	var large []*partition
	for _, part := range p.parts {
		if part.Split.BySize && part.Bytes > p.sizeLimit(part, nodes) && p.splits(part) {
			large = append(large, part)
		}
	}
	slices.SortFunc(large, func(a, b *partition) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.id, b.id))
	})
	for _, part := range large {
		if p.splits(part) {
			why := fmt.Sprintf("it holds %s, more than %s", bytesString(part.Bytes),
				bytesString(p.sizeLimit(part, nodes)))
			p.emit(part, Operator{Kind: Split, Cause: ForSize, Node: part.Leader, Reason: why})
		}
	}
}

// splitByLoad splits a hot partition whose node is still overloaded after leader moves. It requires
// another node with spare CPU to lead one half; otherwise the split would only add overhead.
func (p *planner) splitByLoad() {
	for _, part := range p.parts {
		from := part.leader
		if !part.Split.ByLoad || !part.hot() || !from.Load.Overloaded || from.Load.CPU < cpuFull || !p.splits(part) {
			continue
		}
		for _, to := range part.voters {
			// The estimated utilization of a node that has given its leaders away is near zero, even if
			// its other replicas saturate it. splitByWork judges such nodes by their levels.
			if part.mayLead(to) && to.Load.CPU < cpuRoom && !(p.weighed() && to.Load.Strained) {
				p.emit(part, Operator{Kind: Split, Cause: ForLoad, Node: from.Node, Reason: fmt.Sprintf(
					"it serves %d requests per second; node %d is at %d%% CPU, and node %d at %d%%", part.Load.Requests, from.Node, from.Load.CPU/10, to.Node, to.Load.CPU/10)})
				break
			}
		}
	}
}

// sample asks the leaders of the remaining hot partitions to check for skew, such as a hot key, so
// that administrators learn of it before it causes problems.
func (p *planner) sample() {
	for _, part := range p.parts {
		if part.Split.Sample && part.hot() && !part.touched {
			p.emit(part, Operator{Kind: Sample, Cause: ForLoad, Node: part.Leader, Reason: "it is hot"})
		}
	}
}
