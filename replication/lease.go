package replication

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/kvd-db/kvd/kv"
)

// followerAck records that a follower acknowledged this leader in a term, and under which epoch of
// support it was then committed not to vote for another (L14).
type followerAck struct {
	replica kv.ReplicaID
	term    kv.Term
	epoch   uint64
	commit  kv.LogIndex // highest commit index that the follower has reported
}

// lease derives a leader's lease from its followers' acknowledgments and their nodes' promises.
type lease struct {
	group     *Group
	acks      []followerAck  // followers' acknowledgments, one per replica; cleared on becoming leader
	givenUpIn kv.Term        // term in which the lease was given up for a transfer (L37)
	term      *atomic.Uint64 // term whose lease is valid for reads off the loop; 0 if none (L18)
}

func (l *lease) begin(t kv.Term) {
	if l.term == nil {
		l.term = new(atomic.Uint64)
	}
	l.term.Store(uint64(t))
}

func (l *lease) end() {
	l.revoke()
	l.acks = nil
}

// revoke invalidates all Guards, so that reads in progress outside the event loop fail their lease
// check.
func (l *lease) revoke() {
	if l.term != nil {
		l.term.Store(0)
	}
}

// giveUp revokes the lease for the rest of the current term.
func (l *lease) giveUp() {
	l.givenUpIn = l.group.status.term
	l.revoke()
}

func (l *lease) givenUp() bool { return l.givenUpIn == l.group.status.term }

// recordAck records a response from a follower that is committed, in the current term, not to vote
// against this leader.
func (l *lease) recordAck(f Frame) {
	g := l.group
	if g.status.role != Leader || f.Message.GetTerm() != uint64(g.status.term) || f.Tag == 0 {
		return
	}
	id := kv.ReplicaID(f.Message.GetFrom())
	m := l.ackOf(id)
	if m == nil {
		l.acks = append(l.acks, followerAck{replica: id})
		m = &l.acks[len(l.acks)-1]
	}
	// Responses may be reordered. A node's epochs only grow, so a lower one is from a promise that
	// has ended and must not replace the record.
	if m.term != g.status.term || f.Tag > m.epoch {
		*m = followerAck{replica: id, term: g.status.term, epoch: f.Tag}
	}
	if f.Tag == m.epoch {
		m.commit = max(m.commit, f.Commit)
	}
}

func (l *lease) ackOf(id kv.ReplicaID) *followerAck {
	for i := range l.acks {
		if l.acks[i].replica == id {
			return &l.acks[i]
		}
	}
	return nil
}

const forever = kv.Instant(math.MaxInt64)

// LeaseUntil returns the expiry of the lease on this node's clock, or 0 if there is no lease. The
// lease lasts as long as the promises of a quorum in both halves of the current configuration
// (L15). It requires that an entry of the current term is applied and that no transfer was
// attempted in this term (L16).
func (g *Group) LeaseUntil() kv.Instant {
	if !g.Serves() || g.lead.lease.givenUp() {
		return 0
	}
	return min(g.lead.lease.quorumUntil(g.conf.Voters), g.lead.lease.quorumUntil(g.conf.VotersOutgoing))
}

// quorumUntil returns the time until which a majority of voters have promised support. It returns
// forever if voters is empty.
func (l *lease) quorumUntil(voters []uint64) kv.Instant {
	if len(voters) == 0 {
		return forever
	}
	var buf [8]kv.Instant
	until := buf[:0]
	for _, id := range voters {
		until = append(until, l.promisedUntil(kv.ReplicaID(id)))
	}
	slices.Sort(until)
	// A majority of n/2+1 voters has promised at least until the expiry that many places from the
	// end.
	return until[len(until)-(len(until)/2+1)]
}

// promisedUntil returns the time until which a voter is guaranteed not to vote or campaign against
// this leader, or 0 if there is no such guarantee.
func (l *lease) promisedUntil(id kv.ReplicaID) kv.Instant {
	g := l.group
	if id == g.replica {
		return forever
	}
	epoch, until, _ := g.set.support.supported(g.set.env.Now(), g.nodeOf(id), g.id)
	m := l.ackOf(id)
	// The node's promise alone is not enough. Between two epochs the replica was free, and may have
	// voted for a successor. Only an acknowledgment under the promise's own epoch shows that this
	// promise binds the replica to this leader.
	if m == nil || m.term != g.status.term || m.epoch == 0 || m.epoch != epoch {
		return 0
	}
	return until
}

// Guard captures a lease at the time a read or a timestamp allocation starts. The result may be
// returned to the client only if Holds is true for a clock reading taken after the read (L17, L18).
type Guard struct {
	Term      kv.Term
	Until     kv.Instant
	leaseTerm *atomic.Uint64
}

// Guard returns the group's current lease. The boolean is false if there is none. Without
// Options.Leases, only a sole voter has one, because that depends on no clock.
func (g *Group) Guard() (Guard, bool) {
	if !g.set.leases && (len(g.conf.Voters) > 1 || g.joint()) {
		return Guard{}, false
	}
	until, now := g.LeaseUntil(), g.set.env.Now()
	if until <= now || !g.Serves() {
		return Guard{}, false
	}
	return Guard{Term: g.status.term, Until: until, leaseTerm: g.lead.lease.term}, true
}

// Holds reports whether the lease is still valid. The clock reading fresh must be taken after the
// guarded data was read.
func (d Guard) Holds(fresh kv.Instant) bool {
	return d.leaseTerm != nil && fresh < d.Until && d.leaseTerm.Load() == uint64(d.Term)
}
