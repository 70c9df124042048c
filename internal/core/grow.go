package core

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// setVoters changes the target number of voters of the system partition.
type setVoters struct{ Voters int }

func (*setVoters) kind() kind { return kindSetVoters }

func (c *setVoters) appendBody(b []byte) []byte { return binary.AppendUvarint(b, uint64(c.Voters)) }
func (c *setVoters) decodeBody(d *kv.Decoder)   { c.Voters = int(d.Uvarint(kv.ReplicasMax)) }

// apply never lowers the target below coreVotersKept. It lowers the target only from
// sinceVotersFall on, because all replicas of the core must apply the command in the same way.
func (c *setVoters) apply(s *state) result {
	switch {
	case s.cluster == nil:
		return result{err: notInitialized()}
	case c.Voters%2 == 0 || c.Voters > CoreVotersMax:
		return result{err: kv.Errorf(kv.Invalid, "the core needs an odd number of voters up to %d, got %d",
			CoreVotersMax, c.Voters)}
	case c.Voters == s.cluster.Voters:
		return result{}
	case c.Voters < s.cluster.Voters && (c.Voters < coreVotersKept || s.version < sinceVotersFall):
		return result{}
	case len(s.duties) > 0 && c.Voters > s.remainingNodes(): // a node left after the proposal
		return result{}
	}
	cluster := *s.cluster
	cluster.Voters = c.Voters
	s.putCluster(&cluster)
	return result{touched: []kv.PartitionID{kv.SystemPartition}}
}

// steadyIntervals is how long a node must be continuously live to be steady, in multiples of
// SuspectAfter. Only steady nodes count toward the size of the core, or receive replicas for
// balance.
const steadyIntervals = 3

func (nt *nodeTable) steady(ns *nodeState) bool {
	return ns.steady && nt.env.listened >= ns.steadySince.Add(steadyIntervals*nt.env.opts.SuspectAfter)
}

// resizeCore adjusts the core's stored number of voters to the number of steady nodes: 1 voter for
// one or two nodes, which pairCoreVoters raises, 3 for three or four, and 5 for more. The core stays
// at 3 voters, or returns to 3, if 5 would not survive the loss of a failure domain that 3 survive
// (rule Z3).
func (nt *nodeTable) resizeCore() {
	if nt.state.cluster == nil {
		return
	}
	steady := 0
	nt.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		ns := nt.node(n.ID)
		duty := nt.state.duties[n.ID]
		// A drained node keeps its voter, but does not receive a new one.
		votes := duty == kv.DutyActive || duty == kv.DutyDrained && n.Core
		switch {
		case nt.liveness(n.ID) != kv.NodeLive || !votes || !nt.state.mayVote(n) || ns.draining() || ns.full():
			ns.steady = false
		case !ns.steady:
			ns.steady = true
			ns.steadySince = nt.env.listened
		case nt.steady(ns):
			steady++
		}
		return true
	})
	want := max(nt.state.cluster.Voters, placement.Voters(coreVotersKept, steady))
	if want < placement.Voters(CoreVotersMax, steady) {
		want = max(want, nt.safeCoreVoters(func(n kv.NodeID) bool { return nt.steady(nt.node(n)) }))
	} else if nt.coreTooLarge() {
		want = coreVotersKept
	}
	if want != nt.state.cluster.Voters && nt.env.now >= nt.growAt {
		nt.growAt = nt.env.now.Add(nt.env.opts.OperatorPause)
		nt.env.propose(&setVoters{Voters: want})
	}
}

// coreTooLarge reports whether there are enough nodes for the core's voters, but not enough failure
// domains. A core that has merely lost nodes keeps its size, and waits for replacements.
func (nt *nodeTable) coreTooLarge() bool {
	has := nt.state.cluster.Voters
	if has <= coreVotersKept {
		return false
	}
	present := func(n kv.NodeID) bool { return nt.liveness(n) != kv.NodeDead }
	live := func(n kv.NodeID) bool { return nt.liveness(n) == kv.NodeLive }
	nodes := slices.DeleteFunc(nt.state.registeredNodes(), func(n placement.Node) bool {
		return n.Leaving || !present(n.Node)
	})
	// The present size must be unsafe even if the suspected nodes are counted as usable, so that a
	// short outage does not shrink the core.
	return len(nodes) >= has && nt.safeCoreVoters(present) < has && nt.safeCoreVoters(live) == coreVotersKept
}

// safeCoreVoters returns the number of voters that the usable nodes can safely hold. The failure
// domains of the other nodes still count, so that the core does not grow into one zone while
// another zone is down.
func (nt *nodeTable) safeCoreVoters(usable func(kv.NodeID) bool) int {
	nodes := nt.state.registeredNodes()
	for i := range nodes {
		nodes[i].Avoid = !usable(nodes[i].Node)
		nodes[i].Home = nt.homeRank(nodes[i].Locality)
	}
	return placement.SafeVoters(nodes, nt.state.dataVoters(), CoreVotersMax)
}
