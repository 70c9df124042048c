package core

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// coreVotersKept is the size to which the core shrinks when nodes are decommissioned. With fewer
// voters it could not survive any failure.
const coreVotersKept = 3

// setDuty is the command that sets a node's duty: active, drained, leaving or removed.
type setDuty struct {
	Node kv.NodeID
	Duty kv.Duty
}

func (*setDuty) kind() kind { return kindSetDuty }

func (c *setDuty) appendBody(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.Node)), uint64(c.Duty))
}

func (c *setDuty) decodeBody(d *kv.Decoder) {
	c.Node = kv.NodeID(d.Uvarint(maxUint64))
	c.Duty = decodeDuty(d)
}

func decodeDuty(d *kv.Decoder) kv.Duty {
	duty := kv.Duty(d.Uvarint(1<<8 - 1))
	if duty > kv.DutyRemoved {
		d.Newer("unknown duty %d", duty)
	}
	return duty
}

func (c *setDuty) apply(s *state) result {
	n, ok := s.node(c.Node)
	out := c.Duty == kv.DutyLeaving || c.Duty == kv.DutyRemoved
	switch {
	case !ok:
		return result{err: kv.Errorf(kv.NotFound, "node %d is not in the cluster; list the nodes with kvcli nodes",
			c.Node)}
	case n.Replaced && !out:
		return result{err: kv.Errorf(kv.Invalid,
			"node %d has left the cluster permanently; start it with an empty data directory to join as a new node",
			n.ID)}
	case n.Replaced:
		s.putDuty(n.ID, kv.DutyRemoved)
		if c.Duty == kv.DutyRemoved {
			deleteRecord(s, s.contradictions, prefixContradiction, n.ID)
		}
		return result{}
	case c.Duty == kv.DutyRemoved:
		// checkDuty has made this check already, but two removals that are safe one at a time may
		// both have been proposed. Damage is ignored here, because only the leader knows of it, and
		// all replicas must reach the same result.
		if err := s.checkRemovable(n.ID, func(kv.PartitionID) []kv.ReplicaID { return nil }); err != nil {
			return result{err: err}
		}
		s.removeNode(n)
		deleteRecord(s, s.contradictions, prefixContradiction, n.ID)
	default:
		s.putDuty(n.ID, c.Duty)
		s.cancelRemoval(n.ID)
	}
	if cluster := *s.cluster; out && cluster.Voters > max(s.remainingNodes(), coreVotersKept) {
		cluster.Voters = coreVotersKept
		s.putCluster(&cluster)
	}
	return result{}
}

// retireNode removes a leaving node that has no replicas left.
type retireNode struct{ Node kv.NodeID }

func (*retireNode) kind() kind { return kindRetireNode }

func (c *retireNode) appendBody(b []byte) []byte { return binary.AppendUvarint(b, uint64(c.Node)) }
func (c *retireNode) decodeBody(d *kv.Decoder)   { c.Node = kv.NodeID(d.Uvarint(maxUint64)) }

func (c *retireNode) apply(s *state) result {
	if n, ok := s.node(c.Node); ok && s.duties[n.ID] == kv.DutyLeaving && s.replicas[n.ID] == 0 {
		s.removeNode(n)
	}
	return result{}
}

func (s *state) putDuty(n kv.NodeID, duty kv.Duty) {
	switch duty {
	case s.duties[n]:
	case kv.DutyActive:
		delete(s.duties, n)
		s.del(idKey(prefixDuty, n))
	default:
		s.duties[n] = duty
		s.put(idKey(prefixDuty, n), appendNumber(nil, uint64(duty)))
	}
}

// removeNode marks a node as removed. It preserves the target number of voters, so that a cluster
// with too few nodes reports its partitions as under-replicated.
func (s *state) removeNode(n kv.NodeInfo) {
	s.votersMin = s.baseVoters()
	s.put(keyVotersMin, appendNumber(nil, uint64(s.votersMin)))
	n.Replaced = true
	s.putNode(n)
	s.putReplaced(n.ID, s.bound)
	s.putDuty(n.ID, kv.DutyRemoved)
}

// checkRemovable returns an error if removing node n would permanently leave a partition without a
// quorum.
//
// A voter that is merely down still counts, because it can return. One that is replaced, displaced
// or damaged does not.
func (s *state) checkRemovable(n kv.NodeID, damaged func(kv.PartitionID) []kv.ReplicaID) (err *kv.Error) {
	s.partitions.Ascend(func(d *kv.Descriptor) bool {
		if r, _ := d.ReplicaOn(n); r.Role != kv.RoleVoter || s.phase(d) == phaseDropping {
			return true
		}
		left := 0
		for _, r := range d.Replicas {
			o, ok := s.node(r.Node)
			remains := ok && o.ID != n && !o.Replaced && !s.displaced[o.ID]
			if remains && r.Role == kv.RoleVoter && !slices.Contains(damaged(d.Partition), r.ID) {
				left++
			}
		}
		if left <= voters(d)/2 {
			err = kv.Errorf(kv.Invalid,
				"without node %d, partition %d would have %d of %d voters and could never regain a quorum; bring the missing nodes back, or follow the advice of kvcli status",
				n, d.Partition, left, voters(d))
		}
		return err == nil
	})
	return err
}

func voters(d *kv.Descriptor) (n int) {
	for _, r := range d.Replicas {
		if r.Role == kv.RoleVoter {
			n++
		}
	}
	return n
}

// registered returns the number of nodes that count toward the numbers of voters.
func (s *state) registered() (n int) {
	s.nodes.Ascend(func(i kv.NodeInfo) bool {
		if s.mayVote(i) {
			n++
		}
		return true
	})
	return n
}

// registeredNodes returns the nodes that count toward the numbers of voters, sorted by ID. It sets
// only fields that are known from the applied state.
func (s *state) registeredNodes() (all []placement.Node) {
	s.nodes.Ascend(func(n kv.NodeInfo) bool {
		if s.mayVote(n) {
			c := placement.Candidate{Node: n.ID, Locality: n.Locality, Core: n.Core, Replicas: s.replicas[n.ID]}
			all = append(all, placement.Node{Candidate: c, Leaving: s.duties[n.ID] == kv.DutyLeaving})
		}
		return true
	})
	return all
}

// remainingNodes returns the number of registered nodes that are not leaving.
func (s *state) remainingNodes() int {
	n := s.registered()
	for id, duty := range s.duties {
		if info, _ := s.node(id); duty == kv.DutyLeaving && s.mayVote(info) {
			n--
		}
	}
	return n
}

// dataVoters returns the target number of voters for a data partition, unless voterTargets raises
// it.
func (s *state) dataVoters() int { return max(s.baseVoters(), s.memberCopies(), s.pairCopies()) }

// systemVoters returns the target number of voters for the core, unless voterTargets raises it.
func (s *state) systemVoters() int {
	return max(s.cluster.Voters, s.memberCopies(), s.pairCoreVoters())
}

// baseVoters is the part of dataVoters that outlasts the loss of a node. Dead and leaving nodes are
// counted, so that missing replicas show up as under-replication.
func (s *state) baseVoters() int {
	most := placement.Voters(s.cluster.Replicas, s.registered())
	want := min(most, 3)
	// More than three voters must fit the failure domains (rule Z3). The rule is applied to the
	// nodes in the order in which they joined, so that a new node never lowers the target.
	if want < most {
		nodes := s.registeredNodes()
		for i := 0; i < len(nodes) && want < most; i++ {
			for j := range nodes {
				nodes[j].Leaving = j > i
			}
			want = max(want, placement.SafeVoters(nodes, want, most))
		}
	}
	return max(want, s.votersMin)
}

// wantedVoters returns the target number of voters for a partition.
func (s *state) wantedVoters(d *kv.Descriptor) int { return s.voterTargets().of(d) }

func (s *state) verifyDuties() error {
	for _, id := range sortedKeys(s.duties) {
		if n, ok := s.node(id); !ok || n.Replaced != (s.duties[id] == kv.DutyRemoved) {
			return kv.Errorf(kv.Corruption,
				"node %d has the duty %v, but its registry entry is missing or disagrees about whether it was removed",
				id, s.duties[id])
		}
	}
	return nil
}

func (ar *adminRequests) setDuty(id RequestID, r *kv.SetDuty) {
	if err := ar.checkDuty(r); err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("mark node %d as %v", r.Node, r.Duty)})
	ar.proposeFor(w, &setDuty{Node: r.Node, Duty: r.Duty})
}

// checkDuty validates a request to change a node's duty, such as to drain it. It includes the
// checks that need liveness and damage reports, which the applied state does not have.
func (ar *adminRequests) checkDuty(r *kv.SetDuty) *kv.Error {
	if r.Duty > kv.DutyRemoved {
		return kv.Errorf(kv.Invalid, "unknown duty %d: a node can be active, drained, leaving or removed", r.Duty)
	}
	switch n, ok := ar.state.node(r.Node); {
	case !ok || n.Replaced || r.Duty == kv.DutyLeaving:
		return nil
	case r.Duty != kv.DutyRemoved && !ar.state.isMember(n): // its machine may be gone already (rule O3)
		return kv.Errorf(kv.Invalid,
			"the removal of etcd member %d has completed and cannot be undone; add the member again", n.ID)
	case r.Duty != kv.DutyRemoved:
		return nil
	}
	if ar.nodes.liveness(r.Node) == kv.NodeLive {
		return kv.Errorf(kv.Unavailable,
			"node %d is live and cannot be declared lost", r.Node).
			WithRemedy("; decommission it while it is running, or stop it and try again after %v", ar.env.opts.SuspectAfter)
	}
	damaged := func(p kv.PartitionID) []kv.ReplicaID { return ar.partitions.peek(p).damaged }
	return ar.state.checkRemovable(r.Node, damaged)
}

// draining reports whether a node should lead no partitions and receive no replicas, because of its
// duty, because it is shutting down, or because it is an etcd member that does not vote.
func (nt *nodeTable) draining(n kv.NodeID) bool {
	info, _ := nt.state.node(n)
	return nt.state.duties[n] != kv.DutyActive || nt.node(n).draining() || !info.Replaced && !nt.state.mayVote(info)
}

// retireNodes proposes to remove the leaving nodes that have no replicas left. It waits for a live
// node to delete its data first, because other nodes no longer talk to a removed node.
func (nt *nodeTable) retireNodes() {
	for _, n := range sortedKeys(nt.state.duties) {
		if nt.state.duties[n] != kv.DutyLeaving || nt.state.replicas[n] > 0 {
			continue
		}
		deleting := nt.liveness(n) == kv.NodeLive && nt.node(n).replicas() > 0
		if !deleting && !slices.ContainsFunc(nt.operators.running, func(o *operator) bool { return o.add == n }) {
			nt.env.propose(&retireNode{Node: n})
		}
	}
}
