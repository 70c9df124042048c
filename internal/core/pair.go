package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// A pair is a cluster of two nodes. Each partition has a voter on both, so that either disk has every
// acknowledged write (rule Z21). Its quorum then needs both nodes, so the second one gets no vote until it
// has a copy of every partition (rule Z22).

const pairNodes = 2

const pairAdvice = "the cluster has two nodes, which keep two copies, so both must run: add a third node to survive the failure of one"

// pairCopies returns 2 for a pair, and otherwise 0. It is not stored, so it falls when a node leaves.
func (s *state) pairCopies() int {
	if s.keepsPairs() && s.remainingNodes() == pairNodes {
		return pairNodes
	}
	return 0
}

func (s *state) keepsPairs() bool {
	return s.version >= kv.VersionSafeDefaults && s.cluster.Replicas > 1
}

// pairCoreVoters is like pairCopies, for the core. A core of two voters takes a third without waiting
// for a steady node, because that vote can only help.
func (s *state) pairCoreVoters() int {
	d, ok := s.partition(kv.SystemPartition)
	if ok && s.keepsPairs() && voters(d) >= pairNodes && s.remainingNodes() > pairNodes {
		return coreVotersKept
	}
	return s.pairCopies()
}

// newcomer returns the node of a pair that has no vote yet, or 0. It leaves etcd's members to the
// member API.
func (s *state) newcomer() kv.NodeID {
	if s.pairCopies() == 0 || max(s.baseVoters(), s.memberCopies()) > 1 {
		return 0
	}
	voteless := slices.DeleteFunc(s.registeredNodes(), func(n placement.Node) bool { return n.Leaving })
	s.partitions.Ascend(func(d *kv.Descriptor) bool {
		voteless = slices.DeleteFunc(voteless, func(n placement.Node) bool {
			r, _ := d.ReplicaOn(n.Node)
			return r.Role == kv.RoleVoter
		})
		return len(voteless) > 0
	})
	if len(voteless) != 1 {
		return 0
	}
	return voteless[0].Node
}

// holdNewcomer treats the newcomer as a learner unless it is live, and has caught up with every partition.
func (t *PlanTask) holdNewcomer(v *placement.View) {
	i := slices.IndexFunc(v.Nodes, func(n placement.Node) bool { return n.Node == t.newcomer })
	if i < 0 {
		return
	}
	n := &v.Nodes[i]
	behind := func(p placement.Partition) bool {
		r, has := p.Descriptor.ReplicaOn(n.Node)
		ps, ok := t.parts.Get(&partitionState{id: p.Descriptor.Partition})
		return !has || !ok || !ps.copied || slices.Contains(p.Damaged, r.ID)
	}
	live := n.Liveness == kv.NodeLive
	if live && !slices.ContainsFunc(v.Partitions, behind) {
		return
	}
	t.holdsNewcomer = true
	t.learners.members = append(t.learners.members, learnerMember{
		node:  n.Node,
		keeps: n.Liveness != kv.NodeDead,
		takes: live && !n.Draining && !n.Full && !placement.NearlyFull(n.Disk),
		why:   "the second node copies every partition before it votes",
	})
	v.Nodes = slices.Clone(v.Nodes)
	v.Nodes[i].Draining = true // so that no other replica moves there
	for i := range v.Partitions {
		// With its real target of two, the planner would want to give the newcomer a vote.
		v.Partitions[i].Want = 1
	}
}
