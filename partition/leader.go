package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
)

// leader holds all volatile state of a leader and is discarded when the term ends (rules A4, A5).
// It only dispatches events; its components make the decisions.
type leader struct {
	*services
	commits  commits
	reads    reads
	intents  intents
	outcomes outcomes
	claims   claims
	feeds    feeds
	sweeper  sweeper
	sweptAt  kv.Instant // the last call of txn.Table.Sweep
}

func (l *leader) admit(id RequestID, req *kv.Request) { l.admitAfter(id, req, 0) }

// admitAfter is like admit for a request that has waited for the appends up to a timestamp.
func (l *leader) admitAfter(id RequestID, req *kv.Request, awaited kv.Timestamp) {
	switch {
	case l.awaitAppends(id, req, awaited):
	case req.Commit != nil:
		l.commits.admit(id, req)
	case l.seal != unsealed && (req.Read != nil || req.Scan != nil) && !l.retired:
		l.sink.Reply(id, nil, l.sealed())
	case l.retired && (req.Read != nil || req.Scan != nil) && !l.drained(),
		req.Scan != nil && req.Scan.Final && !l.retired:
		l.sink.Reply(id, nil, l.retiring())
	case req.Read != nil:
		l.reads.admit(id, req, nil)
	case req.Scan != nil && req.Scan.Feed != nil:
		l.feeds.admit(id, req)
	case req.Scan != nil:
		l.reads.admitScan(id, req)
	case req.Outcome != nil:
		l.distributed.queried(req.Outcome)
		l.outcomes.admit(id, req.Outcome)
	case l.distributed.admit(id, req):
	default:
		l.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "the request contains no operation that this partition supports"))
	}
}

// run resumes all work that the last event has unblocked.
func (l *leader) run() {
	for {
		if g := l.table.NextGranted(); g != nil {
			l.intents.granted(g.Owner.(*intent))
		} else if a := l.table.NextReady(); a != nil {
			l.reads.readReady(a.Owner.(*read))
		} else {
			l.distributed.fold()
			l.advanceClosed()
			return
		}
	}
}

func (l *leader) park(id RequestID, req *kv.Request) {
	k := &parked{in: l.services, req: req}
	l.requests.Add(&k.ticket, id, k)
}

// unpark admits the parked requests that no longer need to wait.
func (l *leader) unpark() {
	// Iterate over a copy, because admitting one request may complete others.
	for _, t := range slices.Collect(l.requests.All()) {
		if p, ok := t.Work.(*parked); ok && !l.restoring && !l.mustPark(p.req) {
			l.requests.Remove(t)
			l.admit(t.ID, p.req)
		}
	}
}

// parked is a request that is waiting for admission, because the leader is still loading its locks
// or a split blocks the request.
type parked struct {
	in     *services
	ticket lead.Ticket
	req    *kv.Request
}

func (p *parked) Canceled(*lead.Ticket) {}

func (p *parked) Expired(t *lead.Ticket) { p.in.sink.Reply(t.ID, nil, p.in.waitedTooLong()) }

func (p *parked) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return p.in.partition.notLeader(leader, term)
}
