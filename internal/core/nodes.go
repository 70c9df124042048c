package core

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// nodeTable tracks the liveness and load of the nodes. It also decides how many voters the core
// needs, and when a departed node is removed from the registry.
type nodeTable struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog
	operators  *operators

	byID      map[kv.NodeID]*nodeState
	workMoves []workMove
	growAt    kv.Instant // earliest time of the next setVoters proposal
}

// nodeState is the leader's view of one node, based on the last report from each of the node's
// event loops (nodes_loops.go).
type nodeState struct {
	leads map[kv.PartitionID]struct{}
	loops []loopState // one per event loop of the node; never empty

	overload      overload
	presence      presence
	logged        kv.Liveness // liveness last recorded in the event log; 0 means live
	problemReport ProblemReport

	roundTrips  roundTrips
	tripSummary kv.NodeRoundTrips // without Core

	writePending time.Duration // age of the write in flight on its log's disk, as last reported

	versions nodeVersions

	// These fields determine whether the node counts toward the size of the core, and when its
	// registry entry may be deleted.
	steady            bool         // the node was live at every resizeCore call since steadySince
	steadySince       kv.Instant   // on the clock leaderEnv.listened
	boundAtLastReport kv.Timestamp // replaced nodes: timestamp bound at the last report, or 0
	forgetAt          kv.Instant   // replaced nodes: earliest time to propose forgetNode
}

func (nt *nodeTable) node(n kv.NodeID) *nodeState {
	ns := nt.byID[n]
	if ns == nil {
		// The liveness timeout starts now, because the node has just joined or this leader has just
		// started.
		ns = &nodeState{leads: map[kv.PartitionID]struct{}{}, loops: newLoops(1, nt.env.listened)}
		nt.byID[n] = ns
	}
	return ns
}

// WritePending records how long another node has been waiting for a write to its log (L83).
func (m *Machine) WritePending(from kv.NodeID, d time.Duration) {
	if m.lead == nil {
		return
	}
	if ns := m.lead.nodes.byID[from]; ns != nil {
		ns.writePending = d
	}
}

// liveness classifies a node by the time since its last report. Unregistered and replaced nodes are
// dead, and so is an unresponsive node that is displaced, or is an etcd member being removed.
func (nt *nodeTable) liveness(n kv.NodeID) kv.Liveness {
	info, ok := nt.state.node(n)
	if !ok || info.Replaced {
		return kv.NodeDead
	}
	switch silent := nt.silence(n); {
	case silent >= nt.env.opts.DeadAfter:
		return kv.NodeDead
	case silent >= nt.env.opts.SuspectAfter && nt.state.roster[n].stage == stageRemoving:
		return kv.NodeDead
	case nt.state.displaced[n] && (silent >= nt.env.opts.SuspectAfter || !nt.node(n).fullyReported()):
		// A new leader starts every node's timeout afresh. A displaced node must not look live for
		// that reason alone, because settleDisplacements would take it for one that has returned.
		return kv.NodeDead
	case silent >= nt.env.opts.SuspectAfter:
		return kv.NodeSuspected
	}
	return kv.NodeLive
}

func (nt *nodeTable) silence(n kv.NodeID) time.Duration {
	return time.Duration(nt.env.listened - nt.node(n).lastReportAt())
}

// candidates returns the nodes that may take replicas of a new keyspace, with their loads, and the
// number of them that are live. Unresponsive and draining nodes are included as a last resort: a
// partition with one temporarily unavailable replica is better than a partition created with fewer
// replicas.
func (nt *nodeTable) candidates() (all []placement.Candidate, live int) {
	nt.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if !nt.state.mayVote(n) {
			return true
		}
		ns := nt.node(n.ID)
		isLive := nt.liveness(n.ID) == kv.NodeLive
		if isLive {
			live++
		}
		all = append(all, placement.Candidate{
			Node:     n.ID,
			Locality: n.Locality,
			Core:     n.Core,
			Replicas: nt.state.replicas[n.ID],
			Home:     nt.homeRank(n.Locality),
			Leaders:  len(ns.leads),
			Bytes:    ns.bytes(),
			Avoid:    !isLive || nt.draining(n.ID) || ns.full() || placement.NearlyFull(ns.disk()),
		})
		return true
	})
	return all, live
}

// setLeader records a partition's leader, and keeps nodeState.leads consistent with
// partitionState.leader.
func (nt *nodeTable) setLeader(p kv.PartitionID, ps *partitionState, n kv.NodeID) {
	if ps.leader == n {
		return
	}
	if ps.leader != 0 {
		delete(nt.node(ps.leader).leads, p)
	}
	ps.leader = n
	if n != 0 {
		nt.node(n).leads[p] = struct{}{}
	}
}

// logLivenessChanges adds an event for each node that has become unresponsive, dead, or live again.
func (nt *nodeTable) logLivenessChanges() {
	nt.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		switch ns, liveness := nt.node(n.ID), nt.liveness(n.ID); {
		case n.Replaced || nt.state.displaced[n.ID]:
			ns.logged = 0
		case ns.logged == 0 && liveness == kv.NodeSuspected:
			ns.logged = liveness
			nt.events.add(kv.Event{
				Kind: eventNodeSilent,
				Node: n.ID,
				Text: fmt.Sprintf("node %d has not responded for %v: it is stopped, frozen or unreachable",
					n.ID, nt.env.opts.SuspectAfter),
			})
		case ns.logged != kv.NodeDead && liveness == kv.NodeDead:
			ns.logged = liveness
			nt.events.add(kv.Event{
				Kind: eventNodeDead,
				Node: n.ID,
				Text: fmt.Sprintf("node %d has not responded for %v: its replicas will be replaced",
					n.ID, nt.env.opts.DeadAfter),
			})
		case ns.logged != 0 && liveness == kv.NodeLive && ns.fullyReported():
			nt.events.add(kv.Event{
				Kind: eventNodeBack,
				Node: n.ID,
				Text: fmt.Sprintf("node %d, which was %v, is live again", n.ID, ns.logged),
			})
			ns.logged = 0
		}
		return true
	})
}
