package revision

import (
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// sequencer decides (evaluates and proposes) the transactions that may write, one at a time and in
// arrival order. Their engine reads are issued ahead, concurrently for many transactions.
type sequencer struct {
	leader   *leader
	queue    txn.FIFO[*transaction]
	large    *largeWrite // the large write in progress, or nil
	admitted int         // bytes of admitted writes that are not yet applied

	decided  uint64                  // number of commands proposed in this term
	settled  uint64                  // number of commands committed in this term
	deferred txn.FIFO[deferredReply] // replies that wait for earlier commands to commit

	observed    kv.Timestamp // the node's newest observed timestamp, as last written to the log
	pausedUntil kv.Instant   // a backup has paused writes until this time; 0 if not paused
	awaitUntil  kv.Instant   // writes wait for the node's first timestamp until this time
}

// transaction is a request that may write. It waits first in the sequencer's queue, and then for
// its entry to be committed.
type transaction struct {
	in     *sequencer
	ticket lead.Ticket
	id     kv.WriteID
	scope  *kv.LeaseScope
	t      *kv.Transaction
	// since is the applied revision when the read-ahead began. The rows include every change up to
	// it and may lack any later one, so the history must keep those while the transaction waits.
	gather *gather // nil until the read-ahead has finished
	since  kv.Revision
	size   int
	state  transactionState
	err    *kv.Error // error of the read-ahead or of the write ID check
	entry  entry
}

func (x *transaction) init(q *kv.RevisionedRequest) {
	x.id = q.ID
	x.scope = q.Scope
	x.t = q.Transaction
	x.size = q.Transaction.WriteBytes()
	x.entry.room.reply = &responseRoom{}
}

type transactionState uint8

const (
	reading   transactionState = iota
	ready                      // read-ahead finished; waiting to be evaluated
	proposed                   // proposed; may take effect even if the request fails
	unchanged                  // changed nothing; its reply is deferred
	forgotten                  // abandoned before it had any effect
)

// deferredReply is the reply to a request that changed nothing, but whose result may reveal
// uncommitted changes of other requests.
type deferredReply struct {
	after  uint64 // value of sequencer.settled at which the reply may be sent
	ticket *lead.Ticket
	answer *kv.RevisedAnswer
	err    *kv.Error
}

// admit queues the transaction of q. prepared may be nil.
func (s *sequencer) admit(id RequestID, q *kv.RevisionedRequest, prepared *Prepared) {
	l := s.leader
	var x *transaction
	switch {
	case prepared != nil:
		x = &prepared.transaction
	case writes(q.Transaction):
		x = &transaction{}
		x.init(q)
	default:
		l.reads.admitTransaction(id, q.Transaction)
		return
	}
	if most := l.partition.opts.CommitBytesMax; s.admitted > 0 && s.admitted+x.size > most {
		l.partition.sink.Reply(id, nil, l.overloaded("bytes of transactions that are not applied", most))
		return
	}
	x.in = s
	x.since = l.history.applied
	s.admitted += x.size
	l.requests.Add(&x.ticket, id, x)
	s.queue.Push(x)
	if prepared != nil {
		complete := prepared.complete(l.feed.previous)
		if complete {
			x.gather = &prepared.gather
			x.state = ready
			return
		}
	}
	s.readAhead(x)
}

// readAhead starts the engine reads that a transaction needs.
func (s *sequencer) readAhead(x *transaction) {
	l := s.leader
	l.partition.sink.Read(&view.Task{
		Request:   x.ticket.ID,
		Partition: l.partition.id,
		Term:      l.term,
		Look:      newGather(x.t, l.feed.previous, l.partition.opts.RangeKeysMax),
		Owner:     x,
	})
}

// writes reports whether either branch of a transaction contains a write.
func writes(t *kv.Transaction) bool {
	for _, branch := range [...][]kv.Operation{t.Then, t.Else} {
		for i := range branch {
			o := &branch[i]
			if o.Put != nil || o.Delete != nil || o.Transaction != nil && writes(o.Transaction) {
				return true
			}
		}
	}
	return false
}

// read stores the result of the read-ahead.
func (x *transaction) read(r *view.Result) {
	x.err = r.Err
	if r.Err == nil {
		x.gather = r.Found.(*gather)
	}
	if x.state == reading {
		x.state = ready
	}
}

// run decides the queued transactions in order, as far as their read-ahead has finished. It then
// trims the history, and sends the deferred replies that are due.
//
// The history is trimmed only as far as the oldest queued transaction has read. Suppose that it
// read a key at revision 7, and that revision 8 then changed the key and was applied. Without that
// change in the history, the transaction would be evaluated on the old value (rule R1).
func (s *sequencer) run() {
	open := s.advanceLarge()
	for open && s.queue.Len() > 0 && (*s.queue.At(0)).state != reading && !s.paused() {
		outdated := s.outdated()
		if outdated {
			break
		}
		x := *s.queue.At(0)
		done := x.state != ready
		if !done {
			done = s.decide(x)
		}
		if done {
			s.queue.Pop()
			continue
		}
		if s.large != nil { // only one large write runs at a time
			break
		}
		s.queue.Pop()
		x.gather = nil
		s.large = &largeWrite{of: x}
		open = s.advanceLarge()
	}
	upTo := s.leader.history.applied
	if s.queue.Len() > 0 {
		upTo = (*s.queue.At(0)).since
	}
	s.leader.history.trim(upTo)
	for s.deferred.Len() > 0 && s.deferred.At(0).after <= s.settled {
		u, _ := s.deferred.Pop()
		if s.leader.requests.Has(u.ticket) {
			s.leader.requests.Remove(u.ticket)
			s.leader.replyUnderLease(u.ticket.ID, u.answer, u.err)
		}
	}
}

// decide evaluates a transaction and proposes its changes. It returns false, and has no effect, if
// the transaction needs more rows than were read ahead.
//
// The result of Prepare stands if the history has no change of its key. The rows were current when
// the transaction was admitted, and a newer change would still be in the history (rule R1a). If one
// has bypassed the history, outdated has already replaced the rows.
func (s *sequencer) decide(x *transaction) bool {
	refused := s.refuse(x)
	if refused {
		return true
	}
	h := &s.leader.history
	if x.gather.evaluated && h.newest(x.entry.changes[0].Key, 0) == nil {
		s.conclude(x, x.number(h.proposed+1), nil, true)
		return true
	}
	done, err := x.evaluate(&evaluation{
		gathered: x.gather,
		history:  h,
		readable: s.readable(),
		oldest:   h.proposed,
		leases:   &s.leader.leases,
		scope:    x.scope,
		revision: h.proposed + 1,
	})
	if err == errNotGathered {
		x.entry.changes = nil
		return false
	}
	s.conclude(x, done, err, len(x.entry.changes) > 0)
	return true
}

// evaluate runs e on the transaction, and leaves the changes in its entry.
func (x *transaction) evaluate(e *evaluation) (kv.TransactionResult, *kv.Error) {
	e.changes = x.entry.room.changes[:0]
	e.results = x.entry.room.reply.results[:0]
	done, err := e.transaction(x.t)
	x.entry.oldest = e.oldest
	x.entry.changes = e.changes
	return done, err
}

// refuse fails a transaction whose read-ahead failed or whose write ID must not be executed, and
// reports whether it did so.
func (s *sequencer) refuse(x *transaction) bool {
	if x.err == nil {
		x.err = s.leader.receipts.validate(x.id)
	}
	if x.err != nil {
		s.admitted -= x.size
		s.leader.requests.Answer(&x.ticket, nil, x.err)
	}
	return x.err != nil
}

// readable returns the revisions that a transaction may read if it is decided now.
func (s *sequencer) readable() readable {
	h := &s.leader.history
	// A compaction counts as soon as it is proposed, because it is then too late to hold back its
	// GC threshold for this transaction. The reply waits until the compaction is committed.
	return readable{oldest: h.compacting, newest: h.proposed, gaps: h.gaps}
}

// conclude finishes an evaluated transaction. If it made changes, conclude proposes its entry and
// returns true. Otherwise it defers the reply and returns false.
func (s *sequencer) conclude(x *transaction, done kv.TransactionResult, err *kv.Error, changed bool) bool {
	x.gather = nil // the history keeps x in memory
	e, a := &x.entry, &x.entry.room.reply.answer
	a.Revision = s.leader.history.proposed
	a.Succeeded = done.Succeeded
	a.Results = done.Results
	if err != nil || !changed {
		x.state = unchanged
		s.admitted -= x.size
		s.replyAfterCommit(&x.ticket, a, err)
		return false
	}
	a.Revision++
	x.state = proposed
	e.leader = s.leader
	e.id = x.id
	e.revision = a.Revision
	e.ticket = &x.ticket
	e.answer = a
	e.admitted = x.size
	e.versions = e.room.versions[:0]
	e.rows = e.room.rows[:0]
	s.propose(e)
	return true
}

// replyAfterCommit replies to a request that changed nothing, once all commands proposed so far are
// committed.
//
// The reply may depend on those commands. For example, a comparison can fail because of a proposed
// put. If a leader change then lost the put, the client would have seen a state that never existed
// (rule R4).
func (s *sequencer) replyAfterCommit(t *lead.Ticket, a *kv.RevisedAnswer, err *kv.Error) {
	s.deferred.Push(deferredReply{after: s.decided, ticket: t, answer: a, err: err})
}

// propose applies an entry to the leader's in-memory state, and queues it for the log.
func (s *sequencer) propose(e *entry) {
	h := &s.leader.history
	if e.revision != 0 {
		if !h.isNext(e.revision) {
			invariant.Violated("revision %d follows revision %d without a recorded gap", e.revision, h.proposed)
		}
		h.proposed = e.revision
		s.noteObserved(e)
	}
	head := e.room.head[:0]
	for i := range e.changes {
		c := &e.changes[i]
		h.add(c)
		e.versions = append(e.versions, version(head, c))
		head = nil
		e.rows = s.leader.leases.changed(e.rows, c)
	}
	s.leader.receipts.record(e)
	s.decided++
	if e.room.reply == nil {
		e.room.reply = &responseRoom{}
	}
	e.room.reply.decided = s.leader.partition.sink.Now()
	s.leader.proposals.Add(e)
}

// version returns the stored form of a change. It appends the head to room.
func version(room []byte, c *change) command.Version {
	if c.deleted {
		return command.Version{Key: c.Key, Tombstone: true}
	}
	return command.Version{Key: c.Key, Head: appendHead(room, &c.KeyValue), Value: c.Value}
}

// Canceled abandons the transaction. If it is not yet proposed, it will never be executed.
func (x *transaction) Canceled(*lead.Ticket) { x.forget() }

// forget abandons a transaction that is not yet evaluated. Its read-ahead may still complete.
func (x *transaction) forget() {
	if x.state == reading || x.state == ready {
		x.state = forgotten
		x.in.admitted -= x.size
	}
}

// Expired fails a transaction that has waited longer than Options.WaitMax, as ambiguous if it is
// already proposed.
func (x *transaction) Expired(t *lead.Ticket) {
	err := x.in.leader.waitedTooLong()
	if x.state == proposed {
		err = x.in.leader.unknown()
	}
	x.forget()
	x.in.leader.partition.sink.Reply(t.ID, nil, err)
}

// Deposed returns the error for a transaction that is waiting when leadership ends: Ambiguous if it
// is already proposed, and NotLeader otherwise.
func (x *transaction) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	if x.state == proposed {
		return x.in.leader.unknown()
	}
	return x.in.leader.partition.notLeader(leader, term)
}

func (l *leader) unknown() *kv.Error {
	e := kv.Errorf(kv.Ambiguous,
		"the outcome is unknown: the leader of partition %d lost its leadership or timed out while the transaction was being replicated; read the keys to determine the outcome", l.partition.id)
	e.Partition = l.partition.id
	return e
}
