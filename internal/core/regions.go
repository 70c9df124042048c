package core

import (
	"math"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file limits how often the planner moves a leader between regions (rule Z18). Whatever sends
// the leader back, be it a region that keeps failing or nodes with different preferences, each
// further move waits twice as long.

const (
	holdDownFirst        = 10 * time.Second
	holdDownDoublingsMax = 7
	// crossingTTL is the time in which one move is forgotten.
	crossingTTL = kv.Instant(10 * time.Minute)
)

// crossings counts the planner's recent moves of one leader between regions.
type crossings struct {
	count int
	last  kv.Instant
}

func (c crossings) recent(now kv.Instant) int {
	return max(0, c.count-int((now-c.last)/crossingTTL))
}

func (c *crossings) add(now kv.Instant) {
	c.count = min(c.recent(now)+1, holdDownDoublingsMax)
	c.last = now
}

// holdDown returns how long the target of the next move must have been steady. The move also waits
// that long after the last one, because a leader can also leave a steady node.
func (c crossings) holdDown(now kv.Instant) time.Duration {
	wait := holdDownFirst << c.recent(now)
	if c.count > 0 && now < c.last.Add(wait) {
		return math.MaxInt64
	}
	return wait
}

// countCrossing counts a move when it starts. This leader never sees its own handover complete, nor a
// move whose target fails before its next report.
func (pl *plans) countCrossing(p kv.PartitionID) {
	if p == kv.SystemPartition {
		pl.handovers.add(pl.env.now)
	} else {
		pl.partitions.edit(p).place.crossings.add(pl.env.now)
	}
}

// presence tracks the interruptions of a node that are too short to make it suspected, but long
// enough to cost it its leaderships. Its times are on the clock leaderEnv.listened.
type presence struct {
	incarnation uint64     // 0 until the first heartbeat
	dueAt       kv.Instant // a later heartbeat ends an interruption
	since       kv.Instant // end of the last interruption
	resumed     bool       // that interruption was not a restart
}

// interruptedIntervals is how long an interruption counts against a node, in multiples of SuspectAfter.
// By default, that is the period in which a second one makes the node rest (rule L119).
const interruptedIntervals = 10

// Heartbeat records a heartbeat from an incarnation of another node. support is the support duration.
func (m *Machine) Heartbeat(from kv.NodeID, incarnation uint64, support time.Duration) {
	if m.lead == nil || m.lead.nodes.byID[from] == nil {
		return
	}
	p, now := &m.lead.nodes.byID[from].presence, m.lead.env.listened
	if p.incarnation != incarnation || now > p.dueAt {
		p.since = now
		p.resumed = p.incarnation == incarnation
	}
	p.incarnation = incarnation
	p.dueAt = now.Add(support * 3 / 2)
}

// interrupted reports whether a node's heartbeats are overdue, or were lately although it kept running
// (rule Z20).
func (nt *nodeTable) interrupted(ns *nodeState) bool {
	p, now := &ns.presence, nt.env.listened
	overdue := p.incarnation != 0 && now > p.dueAt
	return overdue || p.resumed && now < p.since.Add(interruptedIntervals*nt.env.opts.SuspectAfter)
}

// steadyFor returns how long this leader has seen a node live and able to lead, without interruption.
func (nt *nodeTable) steadyFor(ns *nodeState) time.Duration {
	if !ns.steady {
		return 0
	}
	return time.Duration(nt.env.listened - max(ns.steadySince, ns.presence.since))
}

// homeRank returns a node's rank in the choice of the home domain (rule Z2). Preferences count only
// while the core can follow its data there: it must be free to return to three voters.
func (nt *nodeTable) homeRank(locality string) int {
	rank := nt.env.prefer.Of(locality)
	if rank == 0 || len(nt.state.voterTargets().keyspaces) > 0 {
		return 0
	}
	return rank
}
