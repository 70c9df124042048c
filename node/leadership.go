package node

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// leaderships are what the replicas of this loop do while they lead: they begin and end with the terms of raft.
type leaderships struct {
	loop           *loop
	admin          *admin
	requests       *requests
	reports        *coreReports
	changes        *replicaChanges
	reads          *leaderReads
	outbound       *outboundRequests
	draws          *draws
	closedSender   *closedSender
	followers      *followerReads
	snapshots      *snapshots
	closedReceiver *closedReceiver
}

// inUse are those that lead and are in use.
func (l *leaderships) inUse() []*replica {
	const quiet = kv.Instant(20 * time.Second) // longer than the window of seen ids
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

// changed follows the group's role: it is called whenever role, term or leader change.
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
		l.draws.retry()
	}
}

// begin tells the partition that it leads, once everything that earlier leaders committed is applied (A6).
func (l *leaderships) begin(r *replica) {
	if r.leading || !r.group.Serves() {
		return
	}
	r.leading, r.term = true, r.group.Term()
	l.reports.changed(r)
	r.leader.Lead(r.term, r.group.Descriptor(), r.applied.gc, r.applied.horizon)
	if r.leader.Waiting() > 0 { // leases end though nobody asks for anything
		l.loop.activate(r)
	}
	if r.timestamped != nil {
		l.closedSender.leads(r)
		l.draws.requestCurrentTime()
	}
	for _, w := range r.waiting.takeAll() {
		if w.admin != nil {
			l.admin.handle(w.id, w.admin)
		} else {
			l.requests.serve(r, w.id, w.req)
		}
	}
}

// end discards what the partition decided in the term that ended (A5).
func (l *leaderships) end(r *replica) {
	r.leading, r.refused, r.demand = false, nil, demand{}
	l.changes.abandon(r.change)
	r.change, r.split = nil, nil
	l.reads.drop(r)
	if r.timestamped != nil {
		l.draws.forget(r)
		l.outbound.forget(r)
		l.closedSender.closedBy(r)
	}
	r.leader.Unlead(r.group.LeaderNode(), r.group.Term())
}

// retire ends all that a replica does for others, and closes it. last may still speak through its group.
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

// tick goes on with what is in use.
func (l *leaderships) tick() {
	for _, r := range l.inUse() {
		if r.server != nil {
			r.server.Tick()
		}
		l.changes.tick(r)
	}
}

// handOver gives every leadership away that another node can take. It returns how many are left.
func (l *leaderships) handOver() (left int) {
	for _, g := range l.loop.groups.Groups() {
		if g.Leads() && len(g.Conf().Voters) > 1 {
			left++
			g.HandOver()
		}
	}
	return left
}

// proposer packs what the leaders here have decided into entries of their logs.
type proposer struct{ queued []*replica }

// proposalBytesMax is how much of what is queued goes into one entry, unless one command is larger.
const proposalBytesMax = 1 << 20

func (p *proposer) queue(r *replica) {
	if !r.queued {
		r.queued = true
		p.queued = append(p.queued, r)
	}
}

// propose packs what each partition has queued into one entry (and so one log write, one
// message a follower).
func (p *proposer) propose() {
	list := p.queued
	p.queued = nil
	for _, r := range list {
		r.queued = false
		p.proposeFrom(r)
	}
}

// proposeFrom keeps what raft does not take now: the order of a partition's commands is
// the order in which it decided them. A leader that hands over is left alone: what it knows to be in no entry can be asked of
// the next leader, without a doubt about what became of it.
func (p *proposer) proposeFrom(r *replica) {
	for r.leading {
		if r.refused == nil && r.group.HandsOver() {
			p.queue(r)
			return
		}
		if r.refused == nil {
			r.refused = r.leader.TakeProposal(proposalBytesMax)
		}
		if r.refused == nil {
			return
		}
		if r.group.Propose(r.refused) != nil {
			p.queue(r)
			return
		}
		r.demand.bytes.count += int64(len(r.refused))
		r.refused = nil
	}
}
