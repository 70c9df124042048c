package revision

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// leader is what a partition knows in one term.
type leader struct {
	partition *Partition
	term      kv.Term
	desc      *kv.Descriptor
	index     kv.LogIndex // applied
	restoring bool        // what the term begins with is not known yet
	failed    bool        // to read it: it is tried again

	requests  lead.Requests
	proposals lead.Proposals
	history   history
	sequencer sequencer
	reads     reads
	leases    leases
	feed      feed
	imports   imports
	receipts  receipts
	endpoints []kv.Endpoint // by node
}

// parked is a request that came before the leader knew what the term begins with, or that waits for
// the end of a large write.
type parked struct {
	leader  *leader
	ticket  lead.Ticket
	request *kv.Revised
}

// restore asks the engine for what the term begins with.
func (l *leader) restore() {
	l.failed = false
	l.partition.sink.Read(&view.Task{Partition: l.partition.id, Term: l.term, Look: &restore{keyspace: l.desc.Keyspace}, Owner: l})
}

// read begins the term.
func (l *leader) read(r *view.Result) {
	if r.Err != nil {
		l.failed = true // damage ends the replica: this is something else
		return
	}
	found := r.Found.(*restored)
	l.restoring = false
	l.history.begin(found.newest, found.compacted, found.gaps)
	l.leases.begin(found)
	l.feed.begin()
	l.history.threshold = found.threshold
	l.receipts.begin(found.writers)
	l.endpoints = found.endpoints
	l.imports.inProgress, l.imports.id, l.imports.ends = found.importing, found.importID, false
	l.unpark()
}

// park keeps a request for unpark.
func (l *leader) park(id RequestID, q *kv.Revised) {
	w := &parked{leader: l, request: q}
	l.requests.Add(&w.ticket, id, w)
}

// unpark admits the parked requests.
func (l *leader) unpark() {
	for _, t := range slices.Collect(l.requests.All()) { // admitting some adds others
		if w, ok := t.Work.(*parked); ok {
			l.requests.Remove(t)
			l.admit(t.ID, w.request)
		}
	}
}

// admit begins a request.
func (l *leader) admit(id RequestID, q *kv.Revised) {
	err := check(q, l.desc.Span)
	if err == nil {
		err = l.imports.validate(q)
	}
	if err == nil && q.Transaction == nil { // a transaction is decided later, all else right here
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
		l.sequencer.admit(id, q.ID, q.Scope, q.Transaction)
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
		l.reads.admitDigest(id, q.Digest.Revision)
	case q.State != nil:
		l.admitState(id, q.State)
	default:
		l.partition.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "a request to a revisioned keyspace without a part"))
	}
}

// run goes on with everything that may have become possible.
func (l *leader) run() {
	if l.restoring {
		return
	}
	l.sequencer.run()
	l.receipts.sweep()
	l.reads.run()
	l.feed.run()
}

// prove gives an answer that reveals the state and comes from memory: it needs the lease.
func (l *leader) replyUnderLease(id RequestID, a *kv.RevisedAnswer, err *kv.Error) {
	r := &view.Result{Err: err}
	if err == nil {
		r.Response = l.response(a)
	}
	l.partition.sink.Read(&view.Task{Request: id, Partition: l.partition.id, Term: l.term, Serve: true, Known: r})
}

// look has the engine asked for an answer, which needs the lease.
func (l *leader) look(id RequestID, x view.Look) {
	l.partition.sink.Read(&view.Task{Request: id, Partition: l.partition.id, Term: l.term, Serve: true, Look: x})
}

func (l *leader) response(a *kv.RevisedAnswer) *kv.Response {
	return &kv.Response{Revised: a, Term: l.term}
}

func (l *leader) overloaded(what string, limit int) *kv.Error {
	e := kv.Errorf(kv.Unavailable, "partition %d is overloaded: %s are at their limit of %d: try again later", l.partition.id, what, limit)
	e.Partition = l.partition.id
	return e
}

func (l *leader) waitedTooLong() *kv.Error {
	e := kv.Errorf(kv.Unavailable, "the request waited %v in partition %d, the limit: try again later", l.partition.opts.WaitMax, l.partition.id)
	e.Partition = l.partition.id
	return e
}

// Canceled implements lead.Work.
func (w *parked) Canceled(*lead.Ticket) {}

// Expired implements lead.Work.
func (w *parked) Expired(t *lead.Ticket) {
	w.leader.partition.sink.Reply(t.ID, nil, w.leader.waitedTooLong())
}

// Deposed implements lead.Work.
func (w *parked) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return w.leader.partition.notLeader(leader, term)
}
