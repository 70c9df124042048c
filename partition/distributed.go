package partition

import (
	"fmt"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/txn"
)

// New returns a Partition that is not the leader yet.
func New(id kv.PartitionID, opts Options, sink Sink) *Partition {
	return newPartition(id, opts, sink, newDistributed)
}

// distributed implements transactions over several partitions for one leader. If this partition is
// a transaction's anchor, the leader coordinates, resolves and recovers the transaction. Otherwise
// it acts as a participant.
type distributed struct {
	*services
	outcomes    *outcomes
	remote      remoteRequests
	coordinator coordinator
	resolver    resolver
	participant participant
	recoverer   recoverer
	lockedReads lockedReads
	lost        lostWrites
}

func newDistributed(l *leader) distributedLayer {
	s := l.services
	ds := &distributed{services: s, outcomes: &l.outcomes}
	ds.remote = remoteRequests{services: s, byToken: make(map[uint64]remoteRequest)}
	ds.coordinator = coordinator{
		services:  s,
		commits:   &l.commits,
		outcomes:  &l.outcomes,
		remote:    &ds.remote,
		resolver:  &ds.resolver,
		undecided: make(map[kv.TxID]kv.Timestamp),
	}
	ds.resolver = resolver{services: s, remote: &ds.remote, records: make(map[kv.TxID]*record)}
	ds.participant = participant{
		services:    s,
		commits:     &l.commits,
		feeds:       &l.feeds,
		remote:      &ds.remote,
		lockedReads: &ds.lockedReads,
		byID:        make(map[kv.TxID]*prepared),
		counters:    map[string]*counter{},
	}
	ds.recoverer = recoverer{
		services:    s,
		outcomes:    &l.outcomes,
		remote:      &ds.remote,
		coordinator: &ds.coordinator,
		resolver:    &ds.resolver,
		participant: &ds.participant,
		recoveries:  make(map[kv.TxID]*recovery),
	}
	ds.lockedReads = lockedReads{services: s, reads: &l.reads, remote: &ds.remote, participant: &ds.participant}
	return ds
}

func (ds *distributed) admit(id RequestID, req *kv.Request) bool {
	switch {
	case req.Prepare != nil:
		ds.participant.admitPrepare(id, req)
	case req.Stage != nil:
		ds.participant.admitStage(id, req.Stage)
	case req.Resolve != nil:
		ds.participant.admitResolve(id, req.Resolve)
	default:
		return false
	}
	return true
}

func (ds *distributed) coordinate(c *commit) coordination {
	o := ds.coordinator.begin(c)
	c.guard.Attempt = &o.attempt
	if ds.coordinator.validates(c.req) {
		o.staging = nil
		return &validation{distributedCommit: o}
	}
	return o
}

func (ds *distributed) readLocked(r *read, id RequestID) (waits bool) {
	return ds.lockedReads.readLocked(r, id)
}

func (ds *distributed) cancelRead(r *read) { ds.lockedReads.cancelRead(r) }

func (ds *distributed) restore() { ds.recoverer.restore() }

func (ds *distributed) fold() { ds.participant.folds.run() }

func (ds *distributed) tick() {
	ds.remote.tick()
	ds.remote.retryTick()
	ds.participant.tick()
	ds.coordinator.expireValidations()
}

func (ds *distributed) handleResponse(token uint64, resp *kv.Response, err *kv.Error) (known bool) {
	c, ok := ds.remote.byToken[token]
	if !ok {
		return false
	}
	delete(ds.remote.byToken, token)
	c.caller.handleResponse(c.i, resp, err)
	return true
}

func (ds *distributed) len() int {
	return len(ds.participant.byID) + len(ds.resolver.records) +
		len(ds.coordinator.undecided) + len(ds.coordinator.validations)
}

func (ds *distributed) blocks(id kv.TxID) bool {
	if p := ds.participant.byID[id]; p != nil {
		return !p.finalOutcome.known
	}
	c, running := ds.seen.Look(id).Owner.(*commit)
	if !running || c.coordination == nil {
		return false
	}
	// A two-phase commit releases its locks early, once its record is queued. A parallel commit can
	// still abort then, and keeps them until all its parts are durable (rule F8).
	return c.phase < phaseQueued || distributedOf(c).staging != nil && c.phase < phaseCommitted
}

func (ds *distributed) anchoredIn(s kv.Span) string {
	var first string // the description that sorts first, so that map order has no effect
	note := func(a *kv.Attempt, participants []mvcc.Participant, acks *txn.AckSet) {
		if !s.Contains(a.Anchor) {
			return
		}
		x := fmt.Sprintf("transaction %v, which is waiting for partitions %v", a.ID, missing(participants, acks))
		if first == "" || x < first {
			first = x
		}
	}
	for _, r := range ds.resolver.records {
		note(&r.attempt, r.participants, r.acks)
	}
	for _, r := range ds.recoverer.recoveries {
		note(&r.attempt, r.participants, r.acks)
	}
	return first
}

func (ds *distributed) outcome(id RequestID, q *kv.OutcomeOf) bool {
	if r := ds.recoverer.recoveries[q.ID]; r != nil {
		r.outcome(id, q)
		return true
	}
	if r := ds.resolver.records[q.ID]; r != nil {
		ds.outcomes.respondCommitted(&lead.Ticket{ID: id, Outcome: true}, r.timestamp, nil)
		return true
	}
	return false
}

func (ds *distributed) join(id kv.TxID, t *lead.Ticket) bool {
	// The anchor key's version does not exist until the anchor's own part is resolved (rule F15).
	if r := ds.resolver.records[id]; r != nil {
		ds.outcomes.respondCommitted(t, r.timestamp, &results{unfolded: r.participants[0].Partition == ds.id})
		return true
	}
	r := ds.recoverer.recoveries[id]
	if r != nil {
		r.join(t)
	}
	return r != nil
}

func (ds *distributed) markInMemoryLocks(closing uint64) (n int) {
	for x := ds.participant.first; x != nil; x = x.next {
		// A part delays only one closing. If its coordinator is gone, it would otherwise delay each
		// of them by closingWaitMax.
		if x.phase == inMemory && x.staged.closingNumber == 0 {
			x.staged.closingNumber = closing
			n++
		}
	}
	return n
}
