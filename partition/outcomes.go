package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// outcomes tells what became of commits: of those that run, of those of this term, and of what the engine has.
type outcomes struct {
	*services
	commits *commits
	reads   *reads
}

// admit tells what became of a commit, and makes it final (rules E1 to E6, I1): one
// that is not proposed is killed, one that was never seen is marked before it is called
// aborted.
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
		o.answerCommitted(t, e.Timestamp, nil)
	case txn.Aborted:
		o.answerAborted(t, nil)
	default:
		full := o.seen.Full(o.sink.Heard())
		if o.beforeWindow(q.AsOf) {
			o.lookUpOutcome(id, q)
			return
		}
		if full { // a mark takes as much room as a commit
			o.sink.Reply(id, nil, o.overloaded("commits of the last moments", o.opts.SeenIDsMax))
			return
		}
		o.seen.Abort(q.ID, q.AsOf)
		o.answerAborted(t, nil)
	}
}

// lookUpOutcome looks among the records, which outlive the outcomes, and then in the engine (rule E1).
func (o *outcomes) lookUpOutcome(id RequestID, q *kv.OutcomeOf) {
	if o.distributed.outcome(id, q) {
		return
	}
	o.lookUp(&lookup{in: o, id: q.ID, term: q.Term, asOf: q.AsOf, anchor: q.Anchor}, id)
}

// outcomeOfRunning answers for a commit that runs here (rules E2 to E4).
func (o *outcomes) outcomeOfRunning(t *lead.Ticket, q *kv.OutcomeOf, c *commit) {
	nonAborting := q.Ask == kv.AskRead || q.Ask == kv.AskQuery
	switch {
	case c.phase >= phaseQueued && c.coordination != nil && c.coordination.asked(t, q):
	case c.phase >= phaseQueued && q.Ask == kv.AskRead && q.At != 0 && q.At < c.timestamp:
		o.answerUndecided(t) // for this read
	case c.phase == phaseCommitted:
		o.answerCommitted(t, c.timestamp, nil)
	case c.phase >= phaseQueued && q.Ask == kv.AskFinal:
		o.commits.await(c, t, t.ID) // only the log knows
	case c.phase >= phaseQueued, c.phase == phaseDrawing && nonAborting:
		o.requests.Add(t, t.ID, c)
		t.Copy, c.outcomeWaiters = c.outcomeWaiters, t
	case nonAborting:
		o.answerUndecided(t)
	case q.Ask == kv.AskWound:
		o.commits.abort(c, o.commits.wounded(c, kv.TxID{}))
		o.answerAborted(t, nil)
	default:
		o.commits.abort(c, o.aborted(c.req.ID))
		o.answerAborted(t, nil)
	}
}

// ownTerm reports whether an id of a term can be committed here (rule A2).
func (o *outcomes) ownTerm(t kv.Term) bool { return t == o.term }

// beforeWindow reports whether an id that is not in the seen set may have been there, or may
// be older than what outcomes are kept for (rules I3, I6).
func (o *outcomes) beforeWindow(asOf kv.Timestamp) bool {
	if o.retained.horizon != 0 && asOf <= o.retained.horizon {
		return true
	}
	return asOf <= o.seen.Window()
}

// answerSeen answers a copy of a commit that was seen in this term.
func (o *outcomes) answerSeen(id RequestID, q *kv.Commit, e txn.Entry) {
	t := &lead.Ticket{ID: id}
	switch e.Status {
	case txn.Running:
		c := e.Owner.(*commit)
		if c.phase == phaseCommitted {
			o.answerCommitted(t, c.timestamp, c.results)
			return
		}
		o.commits.await(c, t, id)
	case txn.Aborted:
		o.requests.Answer(t, nil, o.aborted(q.ID))
	case txn.Committed:
		res, _ := e.Owner.(*results)
		o.answerCommitted(t, e.Timestamp, res)
	}
}

// answerCommitted answers a ticket, which need not be entered.
func (o *outcomes) answerCommitted(t *lead.Ticket, ts kv.Timestamp, res *results) {
	resp := &kv.Response{Timestamp: ts, Term: o.term, Heard: max(o.sink.Heard(), ts)}
	if t.Outcome {
		resp.Outcome = kv.OutcomeCommitted
		o.requests.Answer(t, resp, nil)
		return
	}
	if res != nil {
		resp.Sums, resp.Timing = res.sums, res.timing
		if res.unwritten {
			o.reads.serveKnown(t, &view.Result{Response: resp})
			return
		}
	}
	o.requests.Answer(t, resp, nil)
}

// answerAborted tells that a commit is finally aborted; err says why.
func (o *outcomes) answerAborted(t *lead.Ticket, err *kv.Error) {
	if t.Outcome {
		o.requests.Answer(t, &kv.Response{Outcome: kv.OutcomeAborted, Term: o.term, Heard: o.sink.Heard()}, nil)
		return
	}
	o.requests.Answer(t, nil, err)
}

// answerUndecided says that a commit is not decided, and will be above whatever the asker has.
func (o *outcomes) answerUndecided(t *lead.Ticket) {
	o.requests.Answer(t, &kv.Response{Outcome: kv.OutcomeUnknown, Term: o.term, Heard: o.sink.Heard()}, nil)
}
