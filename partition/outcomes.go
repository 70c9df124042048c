package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// outcomes reports the outcomes of commits, using the running commits, this term's seen set and the
// engine.
type outcomes struct {
	*services
	commits *commits
	reads   *reads
}

// admit handles a query for a commit's outcome (rules E1 to E6, I1). A query from a client or from
// an older, blocked transaction aborts a commit that is not proposed yet, so that the response is
// final. An unknown ID is marked as aborted before the abort is reported.
func (o *outcomes) admit(id RequestID, q *kv.OutcomeOf) {
	if err := o.limits().CheckOutcome(q); err != nil {
		o.sink.Reply(id, nil, err)
		return
	}
	if !o.ownTerm(q.Term) {
		o.lookUpOutcome(id, q)
		return
	}
	t := &lead.Ticket{ID: id, Outcome: true}
	e := o.seen.Look(q.ID)
	switch e.Status {
	case txn.Running:
		o.outcomeOfRunning(t, q, e.Owner.(*commit))
	case txn.Committed:
		o.respondCommitted(t, e.Timestamp, nil)
	case txn.Aborted:
		o.respondAborted(t, nil)
	default:
		// Full may evict IDs and advance the window, so it must run before the window is checked.
		full := o.seen.Full(o.sink.Observed())
		if o.beforeWindow(q.AsOf) {
			o.lookUpOutcome(id, q)
			return
		}
		if full { // marking the ID as aborted needs room in the set of seen IDs
			o.sink.Reply(id, nil, o.overloaded("recent transaction IDs", o.opts.SeenIDsMax))
			return
		}
		o.seen.Abort(q.ID, q.AsOf)
		o.respondAborted(t, nil)
	}
}

// lookUpOutcome searches the transaction records and then the versions in the engine (rule E1).
// Records come first because one can outlive the outcome horizon.
func (o *outcomes) lookUpOutcome(id RequestID, q *kv.OutcomeOf) {
	if o.distributed.outcome(id, q) {
		return
	}
	o.lookUp(&lookup{in: o, id: q.ID, term: q.Term, asOf: q.AsOf, anchor: q.Anchor}, id)
}

// outcomeOfRunning handles an outcome query for a commit that is running here (rules E2 to E4).
func (o *outcomes) outcomeOfRunning(t *lead.Ticket, q *kv.OutcomeOf, c *commit) {
	// A commit in one partition waits for no lock once it has its own, so it need not be wounded.
	nonAborting := q.Ask == kv.AskRead || q.Ask == kv.AskQuery ||
		q.Ask == kv.AskWound && (c.coordination == nil || c.awaitsSums())
	switch {
	case c.phase >= phaseQueued && c.coordination != nil && c.coordination.handleOutcomeQuery(t, q):
	case c.phase >= phaseQueued && q.Ask == kv.AskRead && q.At != 0 && q.At < c.timestamp:
		o.respondUndecided(t) // the commit is above this read's timestamp, whatever its outcome
	case c.phase == phaseCommitted:
		o.respondCommitted(t, c.timestamp, nil)
	case c.phase >= phaseQueued && q.Ask == kv.AskFinal:
		o.commits.await(c, t, t.ID) // already proposed, so it can no longer be aborted; wait for it
	// "Undecided" promises a timestamp above the reader's. Once the timestamp has been requested,
	// it may already be allocated and lower, so the query must wait (rules E3, E4).
	case c.phase >= phaseQueued, c.phase >= phaseAwaitingTimestamp && nonAborting:
		o.requests.Add(t, t.ID, c)
		t.Duplicate = c.outcomeWaiters
		c.outcomeWaiters = t
	case nonAborting:
		o.respondUndecided(t)
	case q.Ask == kv.AskWound:
		o.commits.abort(c, o.commits.wounded(c, kv.TxID{}))
		o.respondAborted(t, nil)
	default:
		o.commits.abort(c, o.aborted(c.req.ID))
		o.respondAborted(t, nil)
	}
}

// ownTerm reports whether t is this leader's term. Only the leader of the term that a commit
// specifies can commit it (rule A2).
func (o *outcomes) ownTerm(t kv.Term) bool { return t == o.term }

// beforeWindow reports whether an ID with this as-of timestamp is too old for the seen set to
// decide. The ID may have been evicted, or may be at or below the outcome horizon (rules I3, I6).
func (o *outcomes) beforeWindow(asOf kv.Timestamp) bool {
	if o.retained.horizon != 0 && asOf <= o.retained.horizon {
		return true
	}
	return asOf <= o.seen.Window()
}

// respondToDuplicate handles a duplicate of a commit that was seen in this term.
func (o *outcomes) respondToDuplicate(id RequestID, q *kv.Commit, e txn.Entry) {
	t := &lead.Ticket{ID: id}
	switch e.Status {
	case txn.Running:
		c := e.Owner.(*commit)
		if c.phase == phaseCommitted {
			o.respondCommitted(t, c.timestamp, c.results)
			return
		}
		o.commits.await(c, t, id)
	case txn.Aborted:
		o.requests.Answer(t, nil, o.aborted(q.ID))
	case txn.Committed:
		res, _ := e.Owner.(*results)
		o.respondCommitted(t, e.Timestamp, res)
	}
}

// respondCommitted responds to a ticket that the transaction committed at ts. The ticket need not
// have been added to the pending requests.
func (o *outcomes) respondCommitted(t *lead.Ticket, ts kv.Timestamp, res *results) {
	resp := &kv.Response{Timestamp: ts, Term: o.term, Observed: max(o.sink.Observed(), ts)}
	if t.Outcome {
		resp.Outcome = kv.OutcomeCommitted
		o.requests.Answer(t, resp, nil)
		return
	}
	if res != nil && res.unfolded {
		e := kv.Errorf(kv.Ambiguous,
			"the sums of the commit at %v wait for earlier additions to its keys; send it again with the same ID", ts)
		e.Partition = o.id
		o.requests.Answer(t, nil, e)
		return
	}
	if res != nil {
		resp.Sums = res.sums
		resp.Timing = res.timing
		if res.unwritten {
			o.reads.serveKnown(t, &view.Result{Response: resp})
			return
		}
	}
	o.requests.Answer(t, resp, nil)
}

// respondAborted responds to a ticket that the transaction is permanently aborted. A commit request
// receives err as the reason.
func (o *outcomes) respondAborted(t *lead.Ticket, err *kv.Error) {
	if t.Outcome {
		o.requests.Answer(t, &kv.Response{Outcome: kv.OutcomeAborted, Term: o.term, Observed: o.sink.Observed()}, nil)
		return
	}
	o.requests.Answer(t, nil, err)
}

// respondUndecided responds that the transaction is undecided, and can only commit above the
// timestamp of the querying read.
func (o *outcomes) respondUndecided(t *lead.Ticket) {
	o.requests.Answer(t, &kv.Response{Outcome: kv.OutcomeUnknown, Term: o.term, Observed: o.sink.Observed()}, nil)
}
