package placement

// A copy costs CPU time on all nodes of its partition, and a split blocks writes. Many at once would
// take most of an overloaded cluster's throughput, so they are paced (rule Z12).

// nodesPerCopy is the number of nodes for each concurrent move that evens out counts or bytes in an
// overloaded cluster. nodesPerSplit is that for splits by work.
const nodesPerCopy, nodesPerSplit = 3, 16

// mayBalance reports whether another replica may move to even out counts or bytes. Moves for load
// use up the same allowance, and are planned first.
func (p *planner) mayBalance() bool {
	if p.weighed() && p.used.replicaMoves >= max(1, len(p.nodes)/nodesPerCopy) {
		for i := range p.nodes {
			if n := &p.nodes[i]; n.Load.Lasting && n.eligible() {
				return false
			}
		}
	}
	return p.mayMove()
}

// mayEvacuateTo reports whether a node may receive another replica from a leaving node now.
func (p *planner) mayEvacuateTo(n *Node) bool {
	return !p.saturated(n, ForLeaving) && !n.occupied()
}

// occupied reports whether a node is overloaded and already receives a replica.
func (n *Node) occupied() bool { return n.Load.Lasting && n.incoming > 0 }

// maySplitByWork requires many requests, because a node that others starve of CPU is overloaded too.
func (p *planner) maySplitByWork(part *partition) bool {
	return part.Split.ByLoad && part.Load.Requests >= hotRequests && p.splits(part) &&
		p.used.splits <= len(p.nodes)/nodesPerSplit
}
