package replication

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// This file adapts the timeouts to the measured round trips (L120 and L121).

// distanceMax limits the effect of a round trip, as the first samples may be far too long.
const distanceMax = 2 * time.Second

// distance returns the time that a timeout adds for each round trip to the peer.
func (p *pair) distance() time.Duration {
	if d := p.trip.Shortest(); d >= kv.RoundTripDistant {
		return min(d, distanceMax)
	}
	return 0
}

// responds reports whether a promise is valid, or would be without the round trip that it has lost on
// its way. A distant node thus counts as silent only as long after its last response as a near one.
func (p *pair) responds(now kv.Instant, q promise) bool { return now < q.until.Add(p.distance()) }

// Distance returns the time to add to a timeout for each round trip to a node. It is 0 within a
// region, and for a node that has stopped sending heartbeats.
func (s *Set) Distance(n kv.NodeID) time.Duration {
	if p := s.support.pair(n); p != nil && p.active {
		return p.distance()
	}
	return 0
}

// Farthest returns the longest Distance to any node, as of the last heartbeat.
func (s *Set) Farthest() time.Duration { return s.farthest }

func (s *Set) measureFarthest() {
	s.farthest = 0
	for _, p := range s.support.pairs {
		if p.active {
			s.farthest = max(s.farthest, p.distance())
		}
	}
}

// distance returns the longest Distance to a voter. An election or a transfer may need any of them.
func (g *Group) distance() (d time.Duration) {
	for _, voters := range [...][]uint64{g.conf.Voters, g.conf.VotersOutgoing} {
		for _, id := range voters {
			d = max(d, g.set.Distance(g.nodeOf(kv.ReplicaID(id))))
		}
	}
	return d
}

// giveWay lets the sender of a pre-vote request finish its election (L121). Between regions, the
// requests of two voters cross, and each would then vote for itself. The one that ranks lower therefore
// abandons its pre-vote. A replica gives way once per term, because the sender may be unable to win.
func (e *election) giveWay(m *raftpb.Message, now kv.Instant) {
	g := e.group
	d := g.distance()
	if d == 0 || e.gaveWay || g.status.role == Candidate && (!g.status.pre || e.outranks(m)) {
		return
	}
	e.gaveWay = true
	e.abandoned = true
	e.at = max(e.at, now.Add(d+g.set.params.CandidateRetry))
}

// outranks reports whether this replica precedes the sender of a pre-vote request, whose log is not
// behind its own.
func (e *election) outranks(m *raftpb.Message) bool {
	g := e.group
	last := g.log.view.LastIndex()
	term, err := g.log.view.Term(last)
	sameLog := err == nil && m.GetLogTerm() == uint64(term) && m.GetIndex() == uint64(last)
	return sameLog && e.rankOf(g.replica, e.without) < e.rankOf(kv.ReplicaID(m.GetFrom()), e.without)
}

// ignores reports whether m grants a pre-vote that this replica has abandoned.
func (e *election) ignores(m *raftpb.Message) bool {
	return e.abandoned && m.GetType() == raftpb.MsgPreVoteResp && !m.GetReject()
}
