// Package advice tells an operator what to do about the state of a cluster. kvcli status and the
// console print the same sentences.
package advice

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/kv"
)

const (
	lastResort = "only if a majority of a partition's replicas is permanently lost: see kvd recover --help"
	allRunning = "every partition has a majority of its nodes running: repair any broken links, and check the nodes' logs"
)

// On returns suggested commands for the problems in a status. It never treats a node as lost that is
// running according to links.
func On(st *kv.Status, links linkmap.Map) (all []string) {
	if st.CoreLeader == 0 {
		// Here, it counts partitions without a running majority.
		if st.Partitions.Total > 0 && st.Partitions.Unavailable == 0 {
			return []string{allRunning}
		}
		return append(onUnreached(st), lastResort)
	}
	running, down, cutOff := links.Running(), false, len(links.Unrelayed()) > 0
	for _, n := range st.Nodes {
		switch id := n.Info.ID; {
		case n.Info.Replaced:
			down = down || n.Replicas > 0
		case n.Liveness != kv.NodeLive && running[id]:
			cutOff = true
			all = append(all, onUnheard(id, links.ReachedBy(id)))
		case n.Liveness != kv.NodeLive:
			down = true
			all = append(all, fmt.Sprintf("start node %d, or if it is permanently lost, run: kvcli decommission %d --lost", id, id))
		case n.Duty == kv.DutyDrained:
			all = append(all, fmt.Sprintf("node %d is drained and leads no partitions; to reactivate it, run: kvcli drain %d --undo", id, id))
		case n.Duty == kv.DutyLeaving:
			all = append(all, fmt.Sprintf("node %d is leaving: kvcli decommission %d shows the remaining work", id, id))
		}
	}
	if st.Partitions.UnderReplicated+st.Partitions.Unavailable > 0 {
		all = append(all, "kvcli partitions --unhealthy lists the problems, and kvcli operators lists the repairs in progress")
	}
	damaged := slices.ContainsFunc(st.Problems, func(p kv.ProblemCount) bool { return p.Sort == kv.ProblemDamaged })
	if st.Partitions.Unavailable > 0 && (down || damaged) && !cutOff {
		all = append(all, lastResort)
	}
	return append(all, st.Advice...)
}

// onUnreached returns the advice for the nodes that nobody reaches while the core has no leader.
// Without a leader, they cannot be decommissioned.
func onUnreached(st *kv.Status) []string {
	var ids []kv.NodeID
	for _, n := range st.Nodes {
		if n.Liveness != kv.NodeLive && !n.Info.Replaced {
			ids = append(ids, n.Info.ID)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return []string{"start " + linkmap.Named(ids) + ", or repair the network"}
}

// onUnheard returns the advice for a running node that the core's leader does not hear.
func onUnheard(id kv.NodeID, reachedBy []kv.NodeID) string {
	evidence := "responds to this client"
	if len(reachedBy) > 0 {
		evidence = "is reachable from " + linkmap.Named(reachedBy)
	}
	return fmt.Sprintf("node %d %s, but the core's leader does not hear from it: repair its links, and check its log", id, evidence)
}
