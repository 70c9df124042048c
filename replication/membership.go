package replication

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
)

// NextDescriptor returns the descriptor that results from a configuration change. It starts from
// the descriptor in the change's Context, or from d if there is none, removes the replicas that are
// not in conf, and sets the roles according to conf. Raft's automatic exit from a joint
// configuration has no Context; if it removes a replica or changes a role, the generation is
// incremented.
//
// NextDescriptor is a pure function, because the event loop and the state machine both call it.
func NextDescriptor(d *kv.Descriptor, cc *raftpb.ConfChangeV2, conf *raftpb.ConfState) *kv.Descriptor {
	named := false
	next := d.Clone()
	if len(cc.GetContext()) > 0 {
		if c, _, err := decodeContext(cc); err == nil && c.Partition == d.Partition {
			next, named = c, true
		}
	}
	was := slices.Clone(next.Replicas)
	next.Replicas = slices.DeleteFunc(next.Replicas, func(r kv.Replica) bool { return !isMember(conf, r.ID) })
	for i := range next.Replicas {
		next.Replicas[i].Role = kv.RoleLearner
		if isVoter(conf, next.Replicas[i].ID) {
			next.Replicas[i].Role = kv.RoleVoter
		}
	}
	if !named && !slices.Equal(was, next.Replicas) {
		next.Generation++
	}
	return next
}

// checkContext returns an error if this version of kvd cannot decode the change's Context. Ignoring
// the Context would leave this replica with a different descriptor from the other replicas.
func checkContext(e *raftpb.Entry, cc *raftpb.ConfChangeV2) error {
	if len(cc.GetContext()) == 0 {
		return nil
	}
	if _, _, err := decodeContext(cc); err != nil {
		return kv.Newer(
			"the configuration change at log index %d contains data that this version of kvd does not understand: %v",
			e.GetIndex(), err)
	}
	return nil
}

func isVoter(c *raftpb.ConfState, id kv.ReplicaID) bool {
	return slices.Contains(c.Voters, uint64(id)) || slices.Contains(c.VotersOutgoing, uint64(id))
}

func isMember(c *raftpb.ConfState, id kv.ReplicaID) bool {
	return isVoter(c, id) || slices.Contains(c.Learners, uint64(id)) || slices.Contains(c.LearnersNext, uint64(id))
}

// AddLearner returns the configuration change that adds a learner. next is the descriptor that
// includes the learner.
func AddLearner(id kv.ReplicaID, next *kv.Descriptor) *raftpb.ConfChangeV2 {
	return change(next, raftpb.ConfChangeTransitionAuto, single(raftpb.ConfChangeAddLearnerNode, id))
}

// Swap returns the joint configuration change that promotes a learner to voter and demotes a voter
// to learner (L40). Either ID may be 0. next is the descriptor for the joint phase.
//
// The demoted replica is removed later, by Remove, because the other replicas may need its log and
// its vote until they learn of the demotion (L77).
func Swap(promote, demote kv.ReplicaID, next *kv.Descriptor) *raftpb.ConfChangeV2 {
	var cs []*raftpb.ConfChangeSingle
	if promote != 0 {
		cs = append(cs, single(raftpb.ConfChangeAddNode, promote))
	}
	if demote != 0 {
		cs = append(cs, single(raftpb.ConfChangeAddLearnerNode, demote))
	}
	return change(next, raftpb.ConfChangeTransitionJointImplicit, cs...)
}

// Remove returns the configuration change that removes a learner. next is the descriptor that still
// includes the learner; applying the change removes it.
func Remove(id kv.ReplicaID, next *kv.Descriptor) *raftpb.ConfChangeV2 {
	return change(next, raftpb.ConfChangeTransitionAuto, single(raftpb.ConfChangeRemoveNode, id))
}

func single(t raftpb.ConfChangeType, id kv.ReplicaID) *raftpb.ConfChangeSingle {
	return &raftpb.ConfChangeSingle{Type: t.Enum(), NodeId: new(uint64(id))}
}

func change(next *kv.Descriptor, t raftpb.ConfChangeTransition, cs ...*raftpb.ConfChangeSingle) *raftpb.ConfChangeV2 {
	return &raftpb.ConfChangeV2{Transition: t.Enum(), Changes: cs, Context: kv.AppendDescriptor(nil, next)}
}

func unmarshal(b []byte, m proto.Message) error { return proto.Unmarshal(b, m) }
