package core

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// countAwaited sets kv.Member.Awaited, in one pass over the partitions (rule O7).
//
// A learner that gets all partitions awaits those of which it has no replica. A voting member
// awaits every partition that can grow now, whichever node the planner will choose, and every other
// partition with a vacancy in which it has no vote yet.
func (ro *roster) countAwaited(all []kv.Member) {
	c := ro.census()
	var partitions, growing, vacant int
	held, heldVacant := map[kv.NodeID]int{}, map[kv.NodeID]int{}
	ro.state.partitions.Ascend(func(d *kv.Descriptor) bool {
		if ro.state.dropped(d) {
			return true
		}
		partitions++
		grows, vacancy := c.shortage(d)
		if grows {
			growing++
		} else if vacancy {
			vacant++
		}
		for _, r := range d.Replicas {
			held[r.Node]++
			if !grows && vacancy && r.Role == kv.RoleVoter {
				heldVacant[r.Node]++
			}
		}
		return true
	})
	for i, m := range all {
		switch n, _ := ro.state.node(m.ID); {
		case ro.state.getsAllPartitions(n):
			all[i].Awaited = partitions - held[n.ID]
		case ro.state.mayVote(n) && ro.state.duties[n.ID] == kv.DutyActive:
			all[i].Awaited = growing + vacant - heldVacant[n.ID]
		}
	}
}

// census holds the facts about nodes that countAwaited needs for every partition.
type census struct {
	roster    *roster
	liveness  map[kv.NodeID]kv.Liveness
	staying   map[kv.NodeID]bool // the nodes that count and are not leaving
	receivers int                // how many of them can receive replicas now
	targets   voterTargets
}

func (ro *roster) census() *census {
	c := &census{
		roster:   ro,
		liveness: map[kv.NodeID]kv.Liveness{},
		staying:  map[kv.NodeID]bool{},
		targets:  ro.state.voterTargets(),
	}
	for _, n := range ro.state.nodeList() {
		v := ro.nodes.view(n)
		c.liveness[n.ID] = v.Liveness
		if ro.state.mayVote(n) && !v.Leaving {
			c.staying[n.ID] = true
		}
		if v.Liveness == kv.NodeLive && !v.Draining && !v.Full && !placement.NearlyFull(v.Disk) {
			c.receivers++
		}
	}
	// resizeCore raises the core's target only once the new nodes are steady.
	c.targets.system = max(c.targets.system, placement.Voters(coreVotersKept, c.receivers))
	return c
}

// shortage reports whether the planner can give a partition another voter now, and whether a node
// without a vote in it must expect to get one.
func (c *census) shortage(d *kv.Descriptor) (grows, vacancy bool) {
	want, quorum := c.targets.of(d), voters(d)/2+1
	var live, present, silent int
	for _, r := range d.Replicas {
		liveness := c.liveness[r.Node]
		if r.Role != kv.RoleVoter || c.roster.damaged(d, r) {
			continue
		}
		if liveness == kv.NodeLive {
			live++
		}
		if c.staying[r.Node] && liveness != kv.NodeDead {
			present++
			if liveness != kv.NodeLive {
				silent++
			}
		}
	}
	if live < quorum { // nothing can be copied, so only a node that is certain to be chosen waits
		return false, want >= len(c.staying)
	}
	// A silent voter may return. It leaves a vacancy only if one more failure would end the quorum.
	return present < min(want, c.receivers), present < want || silent > 0 && live == quorum
}
