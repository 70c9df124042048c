package revision

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// leader holds the state of a partition's leader for one term.
type leader struct {
	partition *Partition
	term      kv.Term
	desc      *kv.Descriptor
	index     kv.LogIndex // the applied index
	floor     kv.Revision // see SetFloor
	loading

	requests  lead.Requests
	proposals lead.Proposals
	history   history
	sequencer sequencer
	reads     reads
	leases    leases
	feed      feed
	counts    counts
	imports   imports
	receipts  receipts
	endpoints []kv.Endpoint // sorted by node ID
}

// loading tells how far a leader has come with loading the term's initial state.
type loading struct {
	restoring bool // the state is still being loaded
	failed    bool // loading failed, and the next tick retries it
}

// parked is a request that waits until the leader has loaded its initial state, or until a large
// write has finished.
type parked struct {
	leader  *leader
	ticket  lead.Ticket
	request *kv.RevisionedRequest
}

// restore starts loading the term's initial state from the engine.
func (l *leader) restore() {
	l.failed = false
	l.partition.sink.Read(&view.Task{
		Partition: l.partition.id,
		Term:      l.term,
		Look:      &restore{keyspace: l.desc.Keyspace},
		Owner:     l,
	})
}

// read installs the state loaded by restore, and admits the parked requests.
func (l *leader) read(r *view.Result) {
	if r.Err != nil {
		l.failed = true // not corruption, which would have stopped the replica
		return
	}
	found := r.Found.(*restored)
	l.restoring = false
	l.floor = found.floor
	l.history.begin(found.newest, found.compacted, found.gaps)
	l.leases.begin(found)
	l.feed.begin()
	l.counts = counts{}
	l.history.threshold = found.threshold
	l.receipts.begin(found.writers)
	l.endpoints = found.endpoints
	l.imports.inProgress = found.importing
	l.imports.id = found.importID
	l.imports.ends = false
	l.unpark()
}

// park defers a request until unpark is called.
func (l *leader) park(id RequestID, q *kv.RevisionedRequest) {
	w := &parked{leader: l, request: q}
	l.requests.Add(&w.ticket, id, w)
}

// unpark admits the parked requests.
func (l *leader) unpark() {
	for _, t := range slices.Collect(l.requests.All()) { // iterate over a copy, because admit adds requests
		if w, ok := t.Work.(*parked); ok {
			l.requests.Remove(t)
			l.admit(t.ID, w.request, nil)
		}
	}
}

// admit validates a request and dispatches it by type. prepared may be nil.
func (l *leader) admit(id RequestID, q *kv.RevisionedRequest, prepared *Prepared) {
	var err *kv.Error
	if prepared == nil || prepared.validIn != l.desc.Keyspace {
		err = check(q, l.desc.Span)
	}
	if err == nil {
		err = l.imports.validate(q)
	}
	if err == nil && q.Transaction == nil { // a transaction's write ID is validated later, when it is evaluated
		err = l.receipts.validate(q.ID)
	}
	if err != nil {
		l.partition.sink.Reply(id, nil, err)
		return
	}
	switch {
	case q.Import != nil:
		l.imports.admit(id, q.Import)
	case q.Range != nil:
		l.reads.admitRange(id, q.Range)
	case q.Transaction != nil:
		l.jumpToFloor(q.Transaction)
		l.sequencer.admit(id, q, prepared)
	case q.Changes != nil:
		l.feed.admit(id, q.Changes)
	case q.Lease != nil:
		l.leases.admit(id, q.ID, q.Scope, q.Lease)
	case q.Compact != nil:
		l.compact(id, q.ID, q.Compact.Revision)
	case q.Jump != nil:
		l.jump(id, q.Jump.To)
	case q.Receipt != nil:
		l.admitQuery(id, q.Receipt)
	case q.Digest != nil:
		l.reads.admitDigest(id, q.Digest)
	case q.State != nil:
		l.admitState(id, q.State)
	default:
		l.partition.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "the request to a revisioned keyspace is empty"))
	}
}

// run resumes all work that may have become unblocked.
func (l *leader) run() {
	if l.restoring {
		return
	}
	l.sequencer.run()
	l.receipts.sweep()
	l.reads.run()
	l.feed.run()
}

// replyUnderLease sends a response that was computed from memory. The response reveals state, so
// the node sends it only after confirming that it is still the leader.
func (l *leader) replyUnderLease(id RequestID, a *kv.RevisedAnswer, err *kv.Error) {
	r := &view.Result{Err: err}
	if err == nil {
		r.Response = l.response(a)
	}
	l.partition.sink.Read(&view.Task{Request: id, Partition: l.partition.id, Term: l.term, Serve: true, Known: r})
}

// look serves a request with an engine read. The node sends the result only after confirming that
// it is still the leader.
func (l *leader) look(id RequestID, x view.Look) {
	l.partition.sink.Read(&view.Task{Request: id, Partition: l.partition.id, Term: l.term, Serve: true, Look: x})
}

func (l *leader) response(a *kv.RevisedAnswer) *kv.Response {
	return &kv.Response{Revisioned: a, Term: l.term}
}

func (l *leader) overloaded(what string, limit int) *kv.Error {
	e := kv.Errorf(kv.Unavailable,
		"partition %d is overloaded: %s have reached the limit of %d", l.partition.id, what, limit).
		WithRemedy("; try again later")
	e.Partition = l.partition.id
	return e
}

func (l *leader) waitedTooLong() *kv.Error {
	e := kv.Errorf(kv.Unavailable,
		"the request reached the wait limit of %v in partition %d", l.partition.opts.WaitMax, l.partition.id).
		WithRemedy("; try again later")
	e.Partition = l.partition.id
	return e
}

// Canceled does nothing, because a parked request has no state besides its ticket.
func (w *parked) Canceled(*lead.Ticket) {}

// Expired fails a request that has been parked longer than Options.WaitMax.
func (w *parked) Expired(t *lead.Ticket) {
	w.leader.partition.sink.Reply(t.ID, nil, w.leader.waitedTooLong())
}

// Deposed returns the NotLeader error for a request that is parked when leadership ends.
func (w *parked) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return w.leader.partition.notLeader(leader, term)
}
