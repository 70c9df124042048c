package partition

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/txn"
)

// staged is a participant's state for a parallel commit (section P of docs/design/transactions.md).
// The part is first locked in memory. Its locks are written to the log later, together with the
// commit timestamp.
type staged struct {
	inMemory bool
	at       kv.Timestamp // commit timestamp once the part is queued for the log, else 0
	// durable is true if the anchor has reported to a read that all parts are durable. The
	// transaction is then committed, but its locks must not be resolved until the decision is in
	// the anchor's log (rule P6).
	durable       bool
	closingNumber uint64 // closing.number of the closed-timestamp update waiting for this part, or 0
}

// lockInMemory locks a validated part in memory and acknowledges it (rule P1). The locks do not
// outlive this term.
func (pa *participant) lockInMemory(p *prepared) {
	pa.table.Lock(&p.guard)
	p.phase = inMemory
	p.lowerBound = pa.lowerBoundNow()
	pa.acknowledge(p)
}

// promisedNotToStage reports whether the transaction must not be locked in memory, because this
// leader has promised never to stage it (rule P7). It also returns true if the transaction is so
// old that such a promise would have been evicted from the set of seen IDs.
func (pa *participant) promisedNotToStage(q *kv.Prepare) bool {
	return pa.seen.Look(q.ID).Status == txn.Aborted || q.AsOf <= pa.seen.Window()
}

// admitStage handles a Stage request. It writes the in-memory locks to the log with their commit
// timestamp (rules P2 to P5). For a recovery, it only reports whether they were staged (rule P9).
func (pa *participant) admitStage(id RequestID, q *kv.Stage) {
	p := pa.byID[q.ID]
	switch {
	case q.ID.IsZero() || q.Commit == 0 || q.Term == 0:
		pa.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "a Stage request needs a transaction ID, a timestamp and a term"))
	case q.Term > pa.term: // only the leader of a later term can respond
		pa.sink.Reply(id, nil, pa.partition.notLeader(0, q.Term))
	case p != nil && p.staged.at == q.Commit && p.phase >= locked:
		pa.sink.Reply(id, p.acknowledgement(), nil)
	case p != nil && p.staged.at == q.Commit && p.phase == locking:
		pa.awaitStaged(p, id)
	// The part is not in the log, and must never get there. A recovery only asks, and needs a final
	// answer. Locks from another term, or none at all, mean that the locks under which the
	// coordinator obtained its timestamp were lost, so other writers may have passed in between
	// (rule P3).
	case q.Recover, p == nil, p.phase != inMemory, q.Term != pa.term,
		pa.closedAt(q.Commit), p.alreadyResolved(q.Commit):
		pa.rejectStage(id, q, p)
	default:
		pa.stage(p, id, q.Commit)
	}
}

// closedAt reports whether c is too old for staging, because it is at or below the closed timestamp
// or the proposed GC threshold. In-memory locks do not hold back either of them (rule P4).
func (pa *participant) closedAt(c kv.Timestamp) bool {
	return c <= max(pa.closing.newest, pa.retained.gcProposed)
}

// alreadyResolved reports whether the in-memory locks come from a late duplicate of a transaction
// that was already resolved here at c. In that case the leader knew c before it took the locks. A
// live transaction requests its timestamp after the acknowledgment, so its c is above every
// timestamp known then (rule B2).
func (p *prepared) alreadyResolved(c kv.Timestamp) bool {
	return c <= p.lowerBound.at
}

func (pa *participant) stage(p *prepared, id RequestID, c kv.Timestamp) {
	if c <= p.evaluation.newest {
		invariant.Violated("a commit timestamp must be above all versions under its locks (rule B4): %d, %d",
			c, p.evaluation.newest)
	}
	p.phase = locking
	p.unapplied = true
	p.staged.at = c
	p.lowerBound.proven = true
	p.timer = p.timer.Again(pa.sink.Now())
	pa.folds.changed = true
	pa.releaseClosing(p)
	pa.awaitStaged(p, id)
	pa.proposals.Add(p)
}

func (pa *participant) awaitStaged(p *prepared, id RequestID) {
	t := &lead.Ticket{Duplicate: p.tickets}
	p.tickets = t
	pa.requests.Add(t, id, p)
}

// rejectStage rejects a Stage request with a promise that the transaction will never be staged here
// in the given term. The recipient may abort the transaction while a deposed coordinator is still
// collecting acknowledgments, so the promise must hold for the rest of the term (rule P7).
func (pa *participant) rejectStage(id RequestID, q *kv.Stage, p *prepared) {
	// A Stage for an earlier term needs no mark, because admitStage rejects it for its term alone.
	if q.Term == pa.term {
		if pa.seen.Full(pa.sink.Observed()) {
			pa.sink.Reply(id, nil, pa.overloaded("recent transaction IDs", pa.opts.SeenIDsMax))
			return
		}
		pa.seen.Abort(q.ID, q.AsOf)
	}
	if p != nil && p.phase < locking {
		p.reject(pa.aborted(p.ID))
	}
	pa.sink.Reply(id, nil, pa.aborted(q.ID))
}

// ignored reports whether a read at the given timestamp can skip the part's locks because they are
// staged above it (rule P10). Locks that are only in memory cannot be skipped, since their commit
// timestamp may be lower (rule P11).
func (s *staged) ignored(p *prepared, at kv.Timestamp) bool {
	return s.inMemory && s.at > at
}

// handleStagedResponse handles the anchor's response to a read's query about a parallel commit. It
// returns false if it has scheduled a retry of the query.
func (q lockQuery) handleStagedResponse(i int, resp *kv.Response, err *kv.Error) bool {
	p := q.p
	f, ok := finalOutcomeOf(resp, err)
	switch {
	case p.phase > locked || p.finalOutcome.known:
	// A read is told "committed" before the decision is in the anchor's log. Resolving the locks
	// now could make a recovery find this part missing, and abort a committed transaction (rule
	// P6).
	case ok && f.commit != 0 && p.phase != inMemory:
		p.staged.durable = true
	case ok:
		q.in.participant.recordOutcome(p, f)
	case err != nil:
		q.in.remote.retryLater(q, i)
		return false
	}
	return true
}

// stageLen returns the encoded length of a stage command, including header, writes and shared
// locks.
func stageLen(x *intent, a *kv.Attempt, participants []mvcc.Participant) int {
	return command.RecordHeaderLen(a, participants) + command.UvarintLen(uint64(len(x.guard.Latches))) + bodyLen(x)
}

// appendStageHeader encodes the fields of a stage command that precede the writes. The command logs
// all of the transaction's locks in this partition. At the anchor, participants lists the other
// partitions.
func appendStageHeader(dst []byte, x *intent, a *kv.Attempt, c kv.Timestamp, participants []mvcc.Participant) []byte {
	dst = command.AppendRecordHeader(dst, command.KindStage, a, c, participants)
	return binary.AppendUvarint(dst, uint64(len(x.guard.Latches)))
}

// appendStageTail encodes the shared locks, which follow the writes.
func appendStageTail(dst []byte, x *intent) []byte {
	for i := range x.guard.Latches {
		if s := &x.guard.Latches[i]; s.Mode == txn.Shared {
			dst = command.AppendShared(dst, s.Span)
		}
	}
	return dst
}

// releaseClosing stops the pending advance of the closed timestamp from waiting for p, whose
// in-memory locks are being logged or dropped.
func (pa *participant) releaseClosing(p *prepared) {
	if c := &pa.closing; p.staged.closingNumber == c.number && c.inMemoryLocks > 0 {
		c.inMemoryLocks--
	}
}
