package core

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// members tracks the liveness and load of the nodes. It also decides how many voters the core
// needs, and when a departed node is removed from the registry.
type members struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog
	operators  *operators

	nodes     map[kv.NodeID]*nodeState
	workMoves []workMove
	growAt    kv.Instant // earliest time of the next setVoters proposal
}

// nodeState is one node by the last reports of its loops (reported.go).
type nodeState struct {
	leads map[kv.PartitionID]struct{}
	loops []loopState // one at least

	overload overload
	logged   kv.Liveness // by the newest event about it; 0: live
	findings Findings

	ability               Ability // what it speaks, if that is newer than the cluster's version
	reportsWithoutAbility int     // since the last Ability

	// These decide whether the node counts for the size of the core, or may be forgotten.
	steady            bool         // it was live whenever growCore looked
	steadySince       kv.Instant   // on the listened clock
	boundAtLastReport kv.Timestamp // of a replaced node: the oracle's bound at its last report; 0 = none
	forgetAt          kv.Instant   // of a replaced node: when its forgetting may be proposed again
}

func (m *members) node(n kv.NodeID) *nodeState {
	ns := m.nodes[n]
	if ns == nil {
		// A node that just joined, or a leader that just began, has not been silent yet.
		ns = &nodeState{leads: map[kv.PartitionID]struct{}{}, loops: newLoops(1, m.env.listened)}
		m.nodes[n] = ns
	}
	return ns
}

// liveness of a node that is not in the registry, or replaced, is dead.
func (m *members) liveness(n kv.NodeID) kv.Liveness {
	info, ok := m.state.node(n)
	if !ok || info.Replaced {
		return kv.NodeDead
	}
	switch silent := m.silence(n); {
	case silent >= m.env.opts.DeadAfter:
		return kv.NodeDead
	case silent >= m.env.opts.SuspectAfter:
		return kv.NodeSuspected
	}
	return kv.NodeLive
}

func (m *members) silence(n kv.NodeID) time.Duration {
	return time.Duration(m.env.listened - m.node(n).lastReportAt())
}

// candidates are the nodes that may take the replicas of a new keyspace, with their loads,
// and how many of them are live. Nodes that are silent or draining come last, but they do come: a partition that
// lacks one replica for a while is better off than one that was made with fewer.
func (m *members) candidates() (all []placement.Candidate, live int) {
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if n.Replaced {
			return true
		}
		ns := m.node(n.ID)
		isLive := m.liveness(n.ID) == kv.NodeLive
		if isLive {
			live++
		}
		all = append(all, placement.Candidate{
			Node: n.ID, Locality: n.Locality, Core: n.Core, Replicas: m.state.replicas[n.ID], Leaders: len(ns.leads), Bytes: ns.bytes(),
			Avoid: !isLive || m.draining(n.ID) || ns.full() || placement.NearlyFull(ns.disk()),
		})
		return true
	})
	return all, live
}

// setLeader keeps nodeState.leads and partitionState.leader the same.
func (m *members) setLeader(p kv.PartitionID, ps *partitionState, n kv.NodeID) {
	if ps.leader == n {
		return
	}
	if ps.leader != 0 {
		delete(m.node(ps.leader).leads, p)
	}
	ps.leader = n
	if n != 0 {
		m.node(n).leads[p] = struct{}{}
	}
}

// logLivenessChanges notes the nodes that have fallen silent, died or come back.
func (m *members) logLivenessChanges() {
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		switch ns, liveness := m.node(n.ID), m.liveness(n.ID); {
		case n.Replaced:
		case ns.logged == 0 && liveness == kv.NodeSuspected:
			ns.logged = liveness
			m.events.add(kv.Event{Kind: eventNodeSilent, Node: n.ID, Text: fmt.Sprintf("node %d has been silent for %v: it is stopped, frozen or cut off", n.ID, m.env.opts.SuspectAfter)})
		case ns.logged != kv.NodeDead && liveness == kv.NodeDead:
			ns.logged = liveness
			m.events.add(kv.Event{Kind: eventNodeDead, Node: n.ID, Text: fmt.Sprintf("node %d has been silent for %v: its replicas are to be replaced", n.ID, m.env.opts.DeadAfter)})
		case ns.logged != 0 && liveness == kv.NodeLive && ns.known():
			m.events.add(kv.Event{Kind: eventNodeBack, Node: n.ID, Text: fmt.Sprintf("node %d, which was %v, is live again", n.ID, ns.logged)})
			ns.logged = 0
		}
		return true
	})
}
