package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// recoverer initializes a new leader from the locks and transaction records on disk.
type recoverer struct {
	*services
	outcomes    *outcomes
	remote      *remoteRequests
	coordinator *coordinator
	resolver    *resolver
	participant *participant
	recoveries  map[kv.TxID]*recovery // iteration results must be sorted
}

// recovery decides a parallel commit whose STAGING record was left by an earlier term. Only the
// participants know whether all parts are durable, so it queries them (rule P9). The anchor's own
// part is restored like a participant's part, with this partition as its anchor.
type recovery struct {
	in             *recoverer
	attempt        kv.Attempt
	timestamp      kv.Timestamp
	participants   []mvcc.Participant
	acks           *txn.AckSet  // participants whose part is durable
	decisionQueued bool         // whether the decision entry is queued
	tickets        *lead.Ticket // requests waiting for the decision
}

// recover asks every participant of an undecided parallel commit whether its locks are in its log
// (staged). A participant that has not staged them by then never will.
func (rc *recoverer) recover(k *mvcc.Record) {
	r := &recovery{
		in:           rc,
		attempt:      k.Attempt,
		timestamp:    k.Timestamp,
		participants: k.Participants,
		acks:         txn.NewAckSet(len(k.Participants)),
	}
	rc.recoveries[k.ID] = r
	rc.coordinator.undecided[k.ID] = k.Timestamp
	for i := range r.participants {
		r.retry(i)
	}
}

func (r *recovery) retry(i int) {
	if !r.decisionQueued && !r.acks.Has(i) {
		r.in.remote.send(stageRequest(&r.attempt, r.timestamp, r.participants[i], true), r, i)
	}
}

func (r *recovery) handleResponse(i int, _ *kv.Response, err *kv.Error) {
	switch {
	case r.decisionQueued:
	case err == nil && r.acks.Answered(i):
		r.decide(r.timestamp)
	case err == nil:
	case err.Kind == kv.Aborted:
		r.decide(0)
	default:
		r.in.remote.retryLater(r, i)
	}
}

func (r *recovery) decide(commit kv.Timestamp) {
	r.decisionQueued = true
	d := &decision{in: r.in.coordinator, by: r, attempt: &r.attempt, commit: commit, guard: &txn.Guard{}}
	if commit != 0 {
		d.participants = r.participants
	}
	if p := r.in.participant.byID[r.attempt.ID]; p != nil {
		d.guard = &p.guard
	}
	r.in.proposals.Add(d)
}

func (r *recovery) committed() bool { return true }

// decided releases the locks of the anchor's own part, responds to waiting requests, and sends the
// outcome to the participants.
func (r *recovery) decided(committed bool) {
	delete(r.in.recoveries, r.attempt.ID)
	if p := r.in.participant.byID[r.attempt.ID]; p != nil {
		if committed {
			p.finalOutcome.commit = r.timestamp
		}
		(&resolution{p: p}).Applied()
	}
	err := r.in.aborted(r.attempt.ID)
	for t := r.tickets; t != nil; t = t.Duplicate {
		if committed {
			r.in.outcomes.respondCommitted(t, r.timestamp, nil)
		} else {
			r.in.outcomes.respondAborted(t, err)
		}
	}
	r.tickets = nil
	if committed {
		r.in.resolver.add(&record{
			in:           r.in.resolver,
			attempt:      r.attempt,
			timestamp:    r.timestamp,
			participants: r.participants,
			acks:         txn.NewAckSet(len(r.participants)),
		})
		return
	}
	for i := range r.participants {
		abort := &kv.Request{Partition: r.participants[i].Partition, Resolve: &kv.Resolve{ID: r.attempt.ID}}
		r.in.remote.send(abort, nil, i)
	}
}

// outcome handles a query for the outcome of the transaction being recovered. The query waits for
// the decision, unless it comes from a read below the commit timestamp.
func (r *recovery) outcome(id RequestID, q *kv.OutcomeOf) {
	t := &lead.Ticket{ID: id, Outcome: true}
	if q.Ask == kv.AskRead && q.At != 0 && q.At < r.timestamp {
		r.in.outcomes.respondUndecided(t)
		return
	}
	r.join(t)
}

// join makes a request wait until the recovery has committed or aborted the transaction.
func (r *recovery) join(t *lead.Ticket) {
	t.Duplicate = r.tickets
	r.tickets = t
	r.in.requests.Add(t, t.ID, r)
}

func (r *recovery) Canceled(t *lead.Ticket) {
	for p := &r.tickets; *p != nil; p = &(*p).Duplicate {
		if *p == t {
			*p = t.Duplicate
			return
		}
	}
}

func (r *recovery) Expired(t *lead.Ticket) {
	r.Canceled(t)
	r.in.sink.Reply(t.ID, nil, r.in.waitedTooLong())
}

func (r *recovery) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return r.in.partition.notLeader(leader, term)
}

// restoreScan receives the result of a new leader's scan for locks and records. All entries of
// earlier leaders are applied, and this leader proposes nothing until the scan completes, so the
// result is its exact initial state.
type restoreScan struct{ in *recoverer }

func (rc *recoverer) restore() {
	rc.restoring = true
	rc.sink.Read(&view.Task{
		Partition: rc.id,
		Term:      rc.term,
		Restore:   &view.Restore{Span: rc.desc.Span},
		Owner:     restoreScan{rc},
	})
}

func (x restoreScan) evaluated(_ *view.Task, r *view.Result) {
	if r.Err != nil {
		x.in.remote.retryLater(x, 0)
		return
	}
	x.in.restoring = false
	if r.Restored.Sealed {
		x.in.seal = sealDurable
	}
	x.in.participant.restoreLocks(r.Restored.Locks, r.Restored.Additions)
	for i := range r.Restored.Records {
		k := &r.Restored.Records[i]
		if k.State == mvcc.RecordStaging {
			x.in.recover(k)
			continue
		}
		x.in.resolver.add(&record{
			in:           x.in.resolver,
			attempt:      k.Attempt,
			timestamp:    k.Timestamp,
			participants: k.Participants,
			acks:         txn.NewAckSet(len(k.Participants)),
		})
	}
	x.in.partition.lead.unpark()
}

func (x restoreScan) retry(_ int) { x.in.distributed.restore() }

// restoreLocks rebuilds the lock table from the locks on disk.
func (pa *participant) restoreLocks(locks []mvcc.Lock, additions []view.RestoredAddition) {
	for i := range locks {
		k := &locks[i]
		p := pa.byID[k.ID]
		if p == nil {
			p = &prepared{
				in:        pa,
				Attempt:   k.Attempt,
				phase:     locked,
				arrivedAt: pa.sink.Now(),
				staged:    staged{inMemory: k.Staged != 0, at: k.Staged},
			}
			p.anchorQuery.at = p.arrivedAt
			// p.oldest remains 0, because the read timestamp is unknown and may be arbitrarily old.
			p.owner = p
			p.guard.Owner = &p.intent
			p.guard.Age = p.Age
			p.guard.Attempt = &p.Attempt
			pa.add(p)
		}
		x := txn.Latch{Span: kv.Span{Start: k.Key}, Mode: txn.Exclusive}
		if k.Strength == mvcc.Shared {
			x = txn.Latch{Span: kv.Span{Start: k.Key, End: k.End}, Wide: len(k.End) > 0, Mode: txn.Shared}
		}
		if k.Write == kv.WriteAdd {
			a := p.attach(k.Key, additions[0].Addition)
			a.counter.load(&additions[0].Base)
			a.counter.holders = append(a.counter.holders, a)
			x.Mode = txn.Add
			additions = additions[1:]
		}
		p.guard.Latches = append(p.guard.Latches, x)
	}
	for p := pa.first; p != nil; p = p.next {
		pa.table.Restore(&p.guard)
		// The outcome may have been sent only to the previous leader.
		pa.queryAnchor(p, kv.AskQuery)
	}
}
