package replication

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A leader needs more than its followers: it also needs the oracle, and the leaders of the other
// partitions. If even relays do not connect it to them, a better connected voter takes over (L118).
//
// Invariant: a leadership moves only to a strictly higher score, and a contact that has just come or
// gone counts against the move. Leaderships therefore do not go back and forth, and an outage that
// all nodes see moves none. Nodes can regain a peer seconds apart, however, so a contact that keeps
// failing must work for longer and longer before it counts (L122).

// Reach scores how well a node is connected: one point for each peer that supports it, and more than
// all of those together for the oracle. The zero value means that it is unknown.
type Reach struct {
	Steady int // counts the contacts that have worked without interruption for a while
	Recent int // counts the contacts that have worked at some time during that period
	// Flapping counts those peers in Recent that are not in Steady and have failed repeatedly.
	Flapping int
}

// ReachMax limits the scores.
const ReachMax = 2 * oracleScore

const oracleScore = 1 << 13 // above the number of nodes in any cluster

const (
	// probationDoublingsMax limits a probation to 32 s by default, which exceeds the longest delays of
	// a handshake (L88) and of a relay (L105).
	probationDoublingsMax = 4
	// failuresForgottenAfter is how long a peer must respond before its next failure counts as the first.
	failuresForgottenAfter = 10 * time.Minute
)

// outranks reports whether a node is certainly better connected than another. Peers that flap for
// both nodes cancel out, because each would otherwise hide a peer that only the other node has
// lost. It compares this node's lower bound, Steady, with the other's upper bound, Recent, so a
// node whose contacts are just changing cannot win by that.
func (r Reach) outranks(other Reach) bool {
	shared := min(r.Flapping, other.Flapping)
	return other.Recent != 0 && r.Steady+shared > other.Recent
}

// contact records when another node, or the oracle, was last seen to respond and not to respond.
type contact struct {
	upAt, downAt kv.Instant
	failed       bool // the peer has stopped responding at least once
	doublings    int  // how often the peer's probation has been doubled; 0 unless it fails repeatedly
}

func (c *contact) note(now kv.Instant, up bool) {
	if up || c.upAt == 0 { // a new contact gets time to come up
		c.upAt = now
	}
	if !up {
		c.downAt = now
	}
}

// notePeer is like note, and also lengthens the probation of a peer that fails again. The oracle has
// no such probation: it fails at each election in the core, and no leader can work without it.
func (c *contact) notePeer(now kv.Instant, up bool, period time.Duration) {
	// Only the start of an outage counts. The first one is free, and the second doubles the
	// probation. Later ones double it only if the peer had completed its probation, because
	// otherwise the current length was enough to keep the peer out of the steady score.
	if !up && c.upAt > c.downAt {
		switch {
		case !c.failed || now > c.downAt.Add(failuresForgottenAfter):
			c.failed = true
			c.doublings = 0
		case c.doublings == 0 || c.steady(now, period):
			c.doublings = min(c.doublings+1, probationDoublingsMax)
		}
	}
	c.note(now, up)
}

// steady reports whether the contact has worked for its whole probation, which is at least one period.
func (c *contact) steady(now kv.Instant, period time.Duration) bool {
	return now > c.downAt.Add(period<<c.doublings)
}

// reach is the connectivity of the local node.
type reach struct {
	score     Reach
	oracle    contact
	outranked bool       // a peer is better connected
	since     kv.Instant // start of the period that the score covers
	wakeAt    kv.Instant // earliest time at which outranked leaders are woken again

	isolated   bool       // most of the peers that responded lately do not
	isolatedAt kv.Instant // when that last began; 0 if never
}

// contactPeriod returns the period of a score. It leaves time to find a relay (L102), and exceeds
// the differences between the times at which nodes notice the same outage.
func (p *Params) contactPeriod() time.Duration { return max(2*time.Second, 2*p.SupportDuration) }

// OracleResponds records whether the oracle currently grants this loop's timestamps. Call it before
// each Tick.
func (s *Set) OracleResponds(responds bool) { s.reach.oracle.note(s.env.Now(), responds) }

func (r *Reach) add(c contact, points int, now kv.Instant, period time.Duration) {
	if now > c.upAt.Add(period) {
		return
	}
	r.Recent += points
	if c.steady(now, period) {
		r.Steady += points
	} else if c.doublings > 0 {
		r.Flapping += points
	}
}

// compareReach updates the node's score, and wakes the leaders that have a better connected voter.
func (s *Set) compareReach(now kv.Instant) {
	r, period := &s.reach, s.params.contactPeriod()
	r.since = now.Add(-period)
	r.score = Reach{Steady: 1, Recent: 1} // the node itself
	r.score.add(r.oracle, oracleScore, now, period)
	for _, p := range s.support.pairs {
		p.contact.notePeer(now, p.responding(now), period)
		r.score.add(p.contact, 1, now, period)
	}
	s.noteIsolation(now)
	was := r.outranked
	r.outranked = slices.ContainsFunc(s.support.pairs, s.isBetterConnected)
	if r.outranked && !was && now < s.health.restUntil {
		s.health.rest(now) // its links keep failing, so it would lose new leaderships again (L119)
	}
	if !r.outranked || now < r.wakeAt {
		return
	}
	r.wakeAt = now.Add(time.Second)
	for _, g := range s.groups {
		if g.status.role == Leader && g.lead.transfer.connectedSuccessor() != 0 {
			g.wake()
		}
	}
}

// noteIsolation makes a node rest if it keeps losing most of its peers. It loses its leaderships each
// time, and would otherwise get them back in between (L119).
func (s *Set) noteIsolation(now kv.Instant) {
	r := &s.reach
	up, lately := 0, 0
	for _, p := range s.support.pairs {
		if p.responding(now) {
			up++
		}
		if p.promisedIncarnation != 0 && p.contact.upAt >= r.since {
			lately++
		}
	}
	was := r.isolated
	// During a long outage, lately falls to 0 as well. The second term keeps the node isolated
	// until a peer responds, so that one outage counts once.
	r.isolated = 2*up < lately || was && up == 0
	if !r.isolated || was {
		return
	}
	if r.isolatedAt != 0 && now < r.isolatedAt.Add(restMin) {
		s.health.rest(now)
	}
	r.isolatedAt = now
}

// isBetterConnected reports whether a peer outranks this node. The peer must have responded steadily,
// so that its report is current and this node has had time to reach the others as well.
func (s *Set) isBetterConnected(p *pair) bool {
	return p != nil && p.contact.downAt < s.reach.since && p.health.report.Reach.outranks(s.reach.score)
}

// connectedSuccessor returns the best connected voter that outranks this node and could take over
// promptly, or 0.
func (t *transfer) connectedSuccessor() (best kv.ReplicaID) {
	g := t.group
	for _, voter := range g.conf.Voters {
		id := kv.ReplicaID(voter)
		if !g.set.isBetterConnected(g.set.support.pair(g.nodeOf(id))) || t.checkSuccessor(id) != nil {
			continue
		}
		if best == 0 || g.healthOf(id).report.Reach.Steady > g.healthOf(best).report.Reach.Steady {
			best = id
		}
	}
	return best
}

// transferIfCutOff transfers the leadership to a better connected voter, and reports whether it did.
// After a failed attempt, the partition serves for a while before the next one.
func (t *transfer) transferIfCutOff(now kv.Instant) bool {
	s := t.group.set
	if !s.reach.outranked || now < t.reconnectAt {
		return false
	}
	to := t.connectedSuccessor()
	if to == 0 {
		return false
	}
	t.reconnectAt = now.Add(s.params.contactPeriod())
	t.why = "this node cannot reach some nodes that another voter reaches"
	s.health.rest(now)
	return t.begin(to)
}
