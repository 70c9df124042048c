package node

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// leaderships starts and stops the leader logic of this loop's replicas as they gain and lose Raft
// leadership.
type leaderships struct {
	loop           *loop
	expiries       *expiries
	admin          *admin
	requests       *requests
	reports        *coreReports
	changes        *replicaChanges
	reads          *leaderReads
	outbound       *outboundRequests
	timestamps     *timestampRequests
	closedSender   *closedSender
	followers      *followerReads
	snapshots      *snapshots
	closedReceiver *closedReceiver
}

// inUse returns the active leaders, after removing the replicas that have gone idle or lost
// leadership from the active list.
func (l *leaderships) inUse() []*replica {
	// A leader stays active for this long after its last request, which is longer than the
	// deduplication window for request IDs.
	const quiet = kv.Instant(20 * time.Second)
	kept := l.loop.active[:0]
	for _, r := range l.loop.active {
		if r.leading && (r.change != nil || l.loop.now-r.usedAt < quiet || r.leader.Waiting() > 0) {
			kept = append(kept, r)
		} else {
			r.active = false
		}
	}
	clear(l.loop.active[len(kept):])
	l.loop.active = kept
	return kept
}

// changed handles a change of the group's role, term or leader.
func (l *leaderships) changed(g *replication.Group) {
	r := l.loop.replicas[g.Partition()]
	if r == nil || r.group != g {
		return
	}
	if r.leading && (!g.Leads() || g.Term() != r.term) {
		l.end(r)
	}
	l.begin(r)
	l.reports.changed(r)
	if !g.Leads() && g.LeaderNode() != 0 {
		l.requests.rejectWaiting(r)
	}
	if g.Partition() == kv.SystemPartition {
		l.timestamps.retry()
	}
}

// begin starts the leader logic, once everything that earlier leaders committed is applied (A6).
func (l *leaderships) begin(r *replica) {
	if r.leading || !r.group.Serves() {
		return
	}
	r.leading = true
	r.term = r.group.Term()
	l.reports.changed(r)
	r.leader.Lead(r.term, r.group.Descriptor(), r.applied.gc, r.applied.horizon)
	// A freeze is replicated state, and binds the leaders of later terms too (rule X13).
	if r.applied.mergingInto != 0 {
		r.timestamped.Freeze()
	}
	// A new leader may need ticks even if no request arrives, for example to expire client leases.
	if r.leader.Waiting() > 0 {
		l.loop.activate(r)
	}
	if r.timestamped != nil {
		l.closedSender.leads(r)
		l.expiries.watch(r)
		l.timestamps.requestCurrentTime()
	}
	for _, w := range r.waiting.takeAll() {
		if w.admin != nil {
			l.admin.handle(w.id, w.admin)
		} else {
			l.requests.serve(r, w.id, w.req, nil)
		}
	}
}

// end stops the leader logic and discards the volatile state of the term (A5).
func (l *leaderships) end(r *replica) {
	r.leading = false
	r.rejected = nil
	r.demand = demand{}
	l.changes.abandon(r.change)
	r.change = nil
	r.split = nil
	l.reads.drop(r)
	if r.timestamped != nil {
		l.timestamps.forget(r)
		l.outbound.forget(r)
		l.closedSender.closedBy(r)
	}
	r.leader.EndLeadership(r.group.LeaderNode(), r.group.Term())
}

// retire fails all pending work of a replica and closes it. If last is not nil, it is called just
// before the group closes and may still use it.
func (l *leaderships) retire(r *replica, last func(*replication.Group)) {
	g := r.group
	if r.leading {
		l.end(r)
	}
	l.requests.rejectWaiting(r)
	l.followers.drop(r)
	l.snapshots.discard(g)
	if last != nil {
		last(g)
	}
	g.Close()
	delete(l.loop.replicas, g.Partition())
	l.closedReceiver.forget(g.Partition())
}

// tick ticks the active leaders and their membership changes.
func (l *leaderships) tick() {
	for _, r := range l.inUse() {
		if r.server != nil {
			r.server.Tick()
		}
		l.changes.tick(r)
	}
}

// proposer packs the commands that this loop's leaders have queued into Raft entries.
type proposer struct{ queued []*replica }

// proposalBytesMax limits the size of one entry, unless a single command is larger.
const proposalBytesMax = 1 << 20

func (p *proposer) queue(r *replica) {
	if !r.queued {
		r.queued = true
		p.queued = append(p.queued, r)
	}
}

// propose proposes the queued commands of each partition together in one entry, which needs only
// one log write and one message per follower.
func (p *proposer) propose() {
	list := p.queued
	p.queued = nil
	for _, r := range list {
		r.queued = false
		p.proposeFrom(r)
	}
}

// proposeFrom proposes r's queued commands. If Raft rejects an entry, it is kept and retried first,
// because a partition's commands must be logged in the order in which they were evaluated.
//
// No commands are taken from a leader that is transferring leadership. It then knows for certain
// that they are in no entry, so their requests can safely be retried on the next leader.
func (p *proposer) proposeFrom(r *replica) {
	for r.leading {
		if r.rejected == nil && r.group.HandsOver() {
			p.queue(r)
			return
		}
		if r.rejected == nil {
			r.rejected = r.leader.TakeProposal(proposalBytesMax)
		}
		if r.rejected == nil {
			return
		}
		if r.group.Propose(r.rejected) != nil {
			p.queue(r)
			return
		}
		r.demand.bytes.count += int64(len(r.rejected))
		r.rejected = nil
	}
}
