package replication

import (
	"math"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// mark records that a follower acknowledged this leader in a term, and under which epoch of support
// it was then committed not to vote for another (L14).
type mark struct {
	replica kv.ReplicaID
	term    kv.Term
	epoch   uint64
	commit  kv.LogIndex // highest commit index that the follower has reported
}

// leaderState is the state that only a leader has. It is empty on followers.
type leaderState struct {
	marks        []mark  // followers' acknowledgments, one per replica; cleared on becoming leader
	noLease      kv.Term // term in which the lease was given up for a transfer (L37)
	awake        bool
	leaseTerm    *atomic.Uint64    // term whose lease is valid for reads off the loop; 0 if none (L18)
	reads        []uint64          // ReadIndex requests not yet passed to Raft
	readBatches  [][]uint64        // requests passed to Raft, one batch per ReadIndex call
	pendingSince kv.Instant        // since when proposals have waited without progress; 0 if none (L68)
	seq          uint64            // sequence number of the latest ReadIndex batch
	deferred     []*raftpb.Message // empty appends, at most one per follower; see deferred.go
	why          string            // why the leadership is being given up, for the operator log

	// successor is the target of a transfer that waits for the proposals to commit. It is 0 if
	// there is no transfer or Raft has already been told to start it.
	successor kv.ReplicaID

	// announced is the highest commit index sent to a follower, and delivered is the last index
	// passed to Env.Apply.
	announced, delivered kv.LogIndex

	uncommitted uncommitted
	large       largeAppends
}

func (l *leaderState) begin(t kv.Term) {
	l.end()
	l.awake = true
	if l.leaseTerm == nil {
		l.leaseTerm = new(atomic.Uint64)
	}
	l.leaseTerm.Store(uint64(t))
}

func (l *leaderState) end() {
	l.revoke()
	l.marks, l.reads, l.readBatches, l.pendingSince, l.awake, l.deferred, l.uncommitted, l.large, l.why, l.successor = nil, nil, nil, 0, false, nil, uncommitted{}, largeAppends{}, "", 0
}

// revoke invalidates all Guards, so that reads in progress outside the event loop fail their lease
// check.
func (l *leaderState) revoke() {
	if l.leaseTerm != nil {
		l.leaseTerm.Store(0)
	}
}

// mark records a response from a follower that is committed, in the current term, not to vote
// against this leader.
func (g *Group) mark(f Frame) {
	if g.last.role != Leader || f.Message.GetTerm() != uint64(g.last.term) || f.Tag == 0 {
		return
	}
	id := kv.ReplicaID(f.Message.GetFrom())
	m := g.lead.markOf(id)
	if m == nil {
		g.lead.marks = append(g.lead.marks, mark{replica: id})
		m = &g.lead.marks[len(g.lead.marks)-1]
	}
	if m.term != g.last.term || f.Tag > m.epoch {
		*m = mark{replica: id, term: g.last.term, epoch: f.Tag}
	}
	if f.Tag == m.epoch {
		m.commit = max(m.commit, f.Commit)
	}
}

func (l *leaderState) markOf(id kv.ReplicaID) *mark {
	for i := range l.marks {
		if l.marks[i].replica == id {
			return &l.marks[i]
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
	if !g.Serves() || g.lead.noLease == g.last.term {
		return 0
	}
	return min(g.quorumUntil(g.conf.Voters), g.quorumUntil(g.conf.VotersOutgoing))
}

// quorumUntil returns the time until which a majority of voters have promised support. It returns
// forever if voters is empty.
func (g *Group) quorumUntil(voters []uint64) kv.Instant {
	if len(voters) == 0 {
		return forever
	}
	var buf [8]kv.Instant
	until := buf[:0]
	for _, id := range voters {
		until = append(until, g.promisedUntil(kv.ReplicaID(id)))
	}
	slices.Sort(until)
	return until[len(until)-(len(until)/2+1)]
}

// promisedUntil returns the time until which a voter is guaranteed not to vote or campaign against
// this leader, or 0 if there is no such guarantee.
func (g *Group) promisedUntil(id kv.ReplicaID) kv.Instant {
	if id == g.replica {
		return forever
	}
	epoch, until, _ := g.set.support.supported(g.set.env.Now(), g.nodeOf(id), g.id)
	m := g.lead.markOf(id)
	if m == nil || m.term != g.last.term || m.epoch == 0 || m.epoch != epoch {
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

// Guard returns the group's current lease. The boolean is false if there is none.
func (g *Group) Guard() (Guard, bool) {
	until, now := g.LeaseUntil(), g.set.env.Now()
	if until <= now || !g.Serves() {
		return Guard{}, false
	}
	return Guard{Term: g.last.term, Until: until, leaseTerm: g.lead.leaseTerm}, true
}

// Holds reports whether the lease is still valid. The clock reading fresh must be taken after the
// guarded data was read.
func (d Guard) Holds(fresh kv.Instant) bool {
	return d.leaseTerm != nil && fresh < d.Until && d.leaseTerm.Load() == uint64(d.Term)
}

// issueReadIndex passes the queued ReadIndex requests to Raft as a single batch (L19).
func (g *Group) issueReadIndex() {
	if len(g.lead.reads) == 0 || !g.Serves() {
		return
	}
	g.lead.seq++
	g.lead.readBatches = append(g.lead.readBatches, g.lead.reads)
	g.lead.reads = nil
	g.rn.ReadIndex(readContext(g.last.term, g.lead.seq))
}

func (g *Group) readReady(rs raft.ReadState) {
	term, seq, ok := parseReadContext(rs.RequestCtx)
	if !ok || term != g.last.term || g.last.role != Leader {
		return
	}
	// A ReadIndex result also completes all earlier batches, in order.
	first := g.lead.seq - uint64(len(g.lead.readBatches)) + 1
	for ; first <= seq && len(g.lead.readBatches) > 0; first++ {
		for _, ctx := range g.lead.readBatches[0] {
			g.set.env.ReadReady(g, ctx, kv.LogIndex(rs.Index))
		}
		g.lead.readBatches = g.lead.readBatches[1:]
	}
}
