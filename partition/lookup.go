package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// lookup is a commit or an outcome query that is waiting for the transaction's outcome to be read
// from the engine.
type lookup struct {
	in     *outcomes
	ticket lead.Ticket
	id     kv.TxID
	term   kv.Term
	asOf   kv.Timestamp
	anchor kv.Key     // nil if the commit writes nothing and so has no stored outcome
	commit *kv.Commit // nil for an outcome query
}

func (o *outcomes) lookUp(k *lookup, id RequestID) {
	if k.term > o.term {
		o.sink.Reply(id, nil, o.partition.notLeader(0, k.term)) // only a later leader can respond (rule E5)
		return
	}
	k.ticket.ID = id
	k.ticket.Outcome = k.commit == nil
	// The engine alone would mislead. A parallel commit in recovery, or a commit whose additions
	// are not folded yet, has no version at its anchor key, although it may be committed.
	if o.distributed.join(k.id, &k.ticket) {
		return
	}
	if k.anchor == nil {
		o.notFound(k, o.retained.horizon)
		return
	}
	find := &view.Lookup{Anchor: k.anchor, ID: k.id, AsOf: k.asOf}
	if k.commit != nil && len(k.commit.Parts) == 0 {
		for i := range k.commit.Writes {
			if w := &k.commit.Writes[i]; w.Kind == kv.WriteAdd {
				find.Sums = append(find.Sums, w.Key)
			}
		}
	}
	o.requests.Add(&k.ticket, id, k)
	o.sink.Read(&view.Task{Request: id, Partition: o.id, Term: o.term, Lookup: find, Owner: k})
}

func (k *lookup) evaluated(_ *view.Task, r *view.Result) {
	if !k.in.requests.Has(&k.ticket) {
		return // canceled
	}
	switch {
	case r.Err != nil:
		k.in.requests.Answer(&k.ticket, nil, r.Err)
	case r.Committed != 0:
		k.in.respondCommitted(&k.ticket, r.Committed, &results{sums: r.Sums})
	default:
		k.in.notFound(k, r.Horizon)
	}
}

// notFound responds when the engine has no version written by the transaction. horizon is the
// outcome horizon of the state that was searched. Such a commit can never succeed if it belongs to
// an older term (rule E6), or if it belongs to this term, is not in the set of seen IDs and is too
// old to enter it (rule I6).
func (o *outcomes) notFound(k *lookup, horizon kv.Timestamp) {
	switch {
	// The version that proved a commit may have been collected, so its absence proves nothing.
	// Reporting an abort could make the client run a committed transaction again (rule I3).
	case horizon != 0 && k.asOf <= horizon:
		e := kv.Errorf(kv.Expired,
			"commit %v dates from %v, but outcomes are kept only since %v", k.id, k.asOf, horizon).
			WithRemedy("; this attempt was not executed, and the outcome of earlier attempts is unknown")
		e.Partition = o.id
		o.requests.Answer(&k.ticket, nil, e)
	case k.commit == nil:
		o.respondAborted(&k.ticket, nil)
	case k.term != o.term:
		e := kv.Errorf(kv.StaleTerm,
			"commit %v is for term %d, but partition %d is in term %d", k.id, k.term, o.id, o.term).
			WithRemedy("; retry it with a new ID")
		e.Partition = o.id
		e.Term = o.term
		o.requests.Answer(&k.ticket, nil, e)
	default:
		o.requests.Answer(&k.ticket, nil, o.aborted(k.id))
	}
}

func (k *lookup) Canceled(*lead.Ticket) {}

func (k *lookup) Expired(t *lead.Ticket) {
	k.in.sink.Reply(t.ID, nil, k.in.waitedTooLong())
}

func (k *lookup) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return k.in.partition.notLeader(leader, term)
}
