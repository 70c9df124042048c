package replication

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Round is one attempt of an event loop to confirm its leaders (L19).
type Round struct {
	Seq      uint64       // counts from 1 in each incarnation
	Observed kv.Timestamp // a timestamp that was allocated before the round began (L124)
}

// Inquiry asks an event loop of another node for the epoch of its promise of support. That loop
// returns the inquiry with Epoch set. One such exchange serves all partitions that the two loops share.
type Inquiry struct {
	Incarnation uint64 // of the requester
	Round
	Requester, Supporter int    // the event loops at the two ends
	Epoch                uint64 // 0 in a request, and if no promise is active
}

const (
	// inquiryTimeout is added to twice the round trip. It only decides when other voters are asked.
	inquiryTimeout = 20 * time.Millisecond
	// sameDistance is the resolution at which round trips are compared, so that jitter within a region
	// does not move the inquiries between peers.
	sameDistance = time.Millisecond
)

// exchange tracks the inquiries to one event loop of a peer.
type exchange struct {
	peer     *pair
	answered Round  // newest round to which the loop has responded
	epoch    uint64 // the epoch in that response

	due         bool       // the next round includes this loop
	asked       uint64     // newest round that has included it
	askedAt     kv.Instant // when that round began
	silentSince kv.Instant // since when an inquiry has been in flight without any response
}

func (x *exchange) inFlight() bool { return x.asked > x.answered.Seq }

func (x *exchange) timeout() time.Duration { return inquiryTimeout + 2*x.peer.trip.Shortest() }

func (x *exchange) overdue(now kv.Instant) bool {
	return x.inFlight() && now > x.silentSince.Add(x.timeout())
}

// compare orders two exchanges by preference. Lossy links come last. Among peers at about the same
// distance, it prefers one that the round includes anyway, and then the one that was used last, which
// is probably awake.
func (x *exchange) compare(y *exchange) int {
	order := cmp.Compare(x.peer.trip.Shortest()/sameDistance, y.peer.trip.Shortest()/sameDistance)
	switch {
	case y.peer.lossy && !x.peer.lossy:
		return -1
	case x.peer.lossy && !y.peer.lossy:
		return 1
	case order != 0:
		return order
	case x.due && !y.due:
		return -1
	case y.due && !x.due:
		return 1
	}
	return cmp.Or(cmp.Compare(y.answered.Seq, x.answered.Seq), cmp.Compare(x.peer.node, y.peer.node))
}

// rounds batches the confirmations of all leaders of an event loop.
type rounds struct {
	latest    Round
	due       bool     // a leader waits for the next round
	responded bool     // a response has arrived since the waiting leaders were last examined
	waiting   []*Group // leaders that have called Confirm
}

// ConfirmLeaders reports the leaders that have been confirmed, and begins the next round if one is
// due. observed is the newest timestamp that is known to be allocated. The caller invokes it once per
// event-loop iteration, between two calls of Drain.
func (s *Set) ConfirmLeaders(observed kv.Timestamp) {
	rs := &s.rounds
	if rs.due {
		s.beginRound(s.env.Now(), observed)
	} else if !rs.responded {
		return
	}
	rs.responded = false
	rs.waiting = slices.DeleteFunc(rs.waiting, func(g *Group) bool {
		c := &g.lead.confirm
		if g.Serves() {
			c.report()
		}
		c.listed = g.Serves() && c.wanted > c.reported
		return !c.listed
	})
}

func (s *Set) beginRound(now kv.Instant, observed kv.Timestamp) {
	rs := &s.rounds
	rs.latest = Round{Seq: rs.latest.Seq + 1, Observed: observed}
	rs.due = false
	for _, g := range rs.waiting {
		if c := &g.lead.confirm; c.wanted == rs.latest.Seq && g.Serves() {
			c.ask(now)
		}
	}
	for _, p := range s.support.pairs {
		for loop := range p.exchanges {
			x := &p.exchanges[loop]
			if !x.due {
				continue
			}
			// Further inquiries to a silent loop must not restart its timeout, or it would never
			// become overdue under a steady load of reads.
			if !x.inFlight() {
				x.silentSince = now
			}
			x.due = false
			x.asked = rs.latest.Seq
			x.askedAt = now
			s.env.SendInquiry(p.node, Inquiry{
				Incarnation: s.support.incarnation, Round: rs.latest, Requester: s.support.loop, Supporter: loop,
			})
		}
	}
}

// tickRounds passes the confirmations whose exchanges are overdue to Raft, which asks all voters.
func (s *Set) tickRounds(now kv.Instant) {
	s.rounds.responded = len(s.rounds.waiting) > 0 // so that former leaders leave the list
	for _, g := range s.rounds.waiting {
		if c := &g.lead.confirm; c.deadline != 0 && now > c.deadline && g.Serves() {
			c.askRaft()
		}
	}
}

// Epoch returns the epoch of this loop's promise of support to node n, or 0 if none is active.
func (s *Set) Epoch(n kv.NodeID) uint64 {
	if p := s.support.pair(n); p != nil && p.active {
		return p.epoch
	}
	return 0
}

// Inquiry responds to an inquiry from another node. It does not extend the promise. The epoch is
// current, because Advance has ended the expired promises before this input.
func (s *Set) Inquiry(from kv.NodeID, q Inquiry) {
	q.Supporter = s.support.loop
	q.Epoch = s.Epoch(from)
	s.env.SendInquiryResponse(from, q)
}

// InquiryResponse handles the response to an inquiry. It ignores one from before a restart of either
// node, because round numbers and event loops belong to an incarnation.
func (s *Set) InquiryResponse(from kv.NodeID, q Inquiry) {
	p := s.support.pair(from)
	if p == nil || q.Incarnation != s.support.incarnation || q.Requester != s.support.loop ||
		q.Supporter >= len(p.exchanges) || q.Epoch != 0 && q.Epoch>>incarnationShift != p.promisedIncarnation {
		return
	}
	x := &p.exchanges[q.Supporter]
	if q.Seq <= x.answered.Seq {
		return
	}
	x.answered = q.Round
	x.epoch = q.Epoch
	x.silentSince = s.env.Now()
	s.rounds.responded = true
}
