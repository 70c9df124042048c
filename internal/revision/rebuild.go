package revision

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// admitQuery handles a query for the outcome of a write. It either reports that the write will
// never be executed (rule R23), or reconstructs the write's response (rule R24).
func (l *leader) admitQuery(id RequestID, q *kv.ReceiptQuery) {
	r, err := l.receipts.closeID(q.ID)
	if err != nil { // the error is valid even if this node is no longer the leader
		l.partition.sink.Reply(id, nil, err)
		return
	}
	a := &kv.RevisedAnswer{Revision: r.revision}
	switch w := q.Write; {
	case len(r.outline) > 0:
		t, _ := decodeOutline(r.outline) // validated when the receipt was loaded
		a.Succeeded = t.Succeeded
		a.Results = t.Results
	case w.Transaction != nil: // the wait for its revision also ensures that the receipt is committed
		l.reads.await(id, r.revision, &rebuild{t: w.Transaction, revision: r.revision})
		return
	case w.Compact != nil:
		a.Compacted = l.history.gaps.Skip(w.Compact.Revision)
	case w.Lease.Grant != nil:
		ttl := grantedTTL(w.Lease.Grant)
		a.Leases = []kv.LeaseState{{ID: r.lease, TTL: ttl, Left: ttl}}
	}
	l.sequencer.replyAfterCommit(&l.leases.wait(id, false).ticket, a, nil)
}

// rebuild recomputes the response of an executed transaction by evaluating it again, without
// effects, on the state before its revision.
type rebuild struct {
	t        *kv.Transaction
	revision kv.Revision
}

// Length returns the scheduling class of the transaction's reads.
func (x *rebuild) Length() view.Length { return lengthOf(x.t) }

// Execute evaluates the transaction again and returns its response. The outcome is reported as
// unknown if the state that it read has been compacted.
func (x *rebuild) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	gc, ok := r.GCThreshold(t.Partition)
	if !ok {
		return view.Failed(replicaRemoved(t.Partition))
	}
	// The state at the GC threshold itself is complete, and a pin may hold the threshold exactly
	// there. The compacted revision does not matter, because the write has passed that check.
	stored := readable{oldest: kv.Revision(gc), newest: x.revision - 1}
	if stored.newest < stored.oldest {
		return view.Failed(outcomeUnknown("the state before the write was compacted"))
	}
	e := evaluation{direct: &direct{reader: r, at: stored.newest}, readable: stored, revision: x.revision}
	done, err := e.transaction(x.t)
	if err != nil && (err.Kind == kv.Corruption || err.Kind == kv.Internal || err.Kind == kv.Unavailable) {
		// A local failure; the sender retries the query.
		return view.Failed(err)
	}
	if err != nil {
		return view.Failed(outcomeUnknown("its response cannot be rebuilt (" + err.Message + ")"))
	}
	a := &kv.RevisedAnswer{Revision: x.revision, Succeeded: done.Succeeded, Results: done.Results}
	return &view.Result{Response: &kv.Response{Term: t.Term, Revisioned: a}}
}

// ExecuteCached returns false, because a rebuild needs old versions from the engine.
func (x *rebuild) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }
