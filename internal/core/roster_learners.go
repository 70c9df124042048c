package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// learnerPlan plans the replicas of the nodes that must not get votes (rules O1 and Z22). The planner
// does not see these replicas, because it promotes or removes every Raft learner.
type learnerPlan struct {
	members []learnerMember // sorted by ID
	steps   []placement.Operator
}

// learnerMember is a learner, a member that is being removed, or the newcomer of a pair.
type learnerMember struct {
	node  kv.NodeID
	keeps bool // it should have a replica of every partition
	takes bool // it can receive replicas now
	why   string
}

// getsAllPartitions reports whether a node is a learner that gets a replica of every partition.
// That is so if its promotion would add a voter to each.
func (s *state) getsAllPartitions(n kv.NodeInfo) bool {
	active := n.Nonce != 0 && !n.Replaced && !s.displaced[n.ID] && s.duties[n.ID] == kv.DutyActive
	return s.roster[n.ID].stage == stageLearner && active &&
		s.remainingNodes() < min(s.cluster.Replicas, CoreVotersMax)
}

// note adds a node to the plan if it must not get votes.
func (l *learnerPlan) note(s *state, n kv.NodeInfo, view placement.Node) {
	stage := s.roster[n.ID].stage
	if stage == stageLearner || stage == stageRemoving {
		keeps := s.getsAllPartitions(n) && view.Liveness != kv.NodeDead
		takes := keeps && view.Liveness == kv.NodeLive && !view.Full
		l.members = append(l.members, learnerMember{n.ID, keeps, takes, "the node is an etcd learner"})
	}
}

// extract plans at most stepsMax steps for the members' replicas, and hides those replicas in all.
func (l *learnerPlan) extract(all []placement.Partition, stepsMax int) {
	for _, m := range l.members {
		for i := range all {
			p := &all[i]
			step := placement.Operator{Partition: p.Descriptor.Partition, Node: m.node}
			switch r, has := p.Descriptor.ReplicaOn(m.node); {
			case p.Busy || p.Leader == 0 || len(l.steps) >= stepsMax:
			case !has && m.takes && !p.Paused:
				step.Kind = placement.AddReplica
				step.Cause = placement.ForBalance
				step.Reason = m.why
				l.steps = append(l.steps, step)
			case r.Role == kv.RoleLearner && (!m.keeps || slices.Contains(p.Damaged, r.ID)):
				step.Kind = placement.RemoveReplica
				step.Cause = placement.ForSurplus
				step.Reason = "the replica has no vote, and is damaged or no longer needed"
				l.steps = append(l.steps, step)
			}
			hideLearner(p, m.node)
		}
	}
}

// hideLearner removes the Raft learner on node n, if there is one, from the view of a partition.
func hideLearner(p *placement.Partition, n kv.NodeID) {
	if r, _ := p.Descriptor.ReplicaOn(n); r.Role == kv.RoleLearner {
		p.Descriptor = p.Descriptor.Clone()
		p.Descriptor.Replicas = slices.DeleteFunc(p.Descriptor.Replicas, func(o kv.Replica) bool { return o == r })
		p.Split = placement.SplitRights{} // a partition with a learner cannot split
	}
}
