package partition

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/txn"
)

// staged is what of a participant's part is of parallel commit (transactions.md, P). Such a part is locked
// in memory first, and its locks come into the log with the commit timestamp.
type staged struct {
	inMemory bool
	at       kv.Timestamp // c, once it is on its way to the log; 0: not yet
	// durable: the anchor has told a read that all parts are durable. So it is committed, but to resolve
	// it is not allowed before the anchor's log says so (rule P6).
	durable       bool
	closingNumber uint64 // number of the closing that waits, or has waited, for it; 0: none
}

// hold acknowledges what is locked in memory and validated (rule P1). Nothing of it outlives this term.
func (pa *participant) hold(p *prepared) {
	pa.table.Lock(&p.guard)
	p.phase, p.since = inMemory, pa.sinceNow()
	pa.acknowledge(p)
}

// promisedNever reports whether a transaction may not be locked in memory here: "never" was said of it
// in this term (rule P7), or may have been, and the mark has left the window.
func (pa *participant) promisedNever(q *kv.Prepare) bool {
	return pa.seen.Look(q.ID).Status == txn.Aborted || q.AsOf <= pa.seen.Window()
}

// admitStage puts what is locked in memory into the log, at its commit timestamp (rules P2 to P5), or says
// what became of it (rule P9).
func (pa *participant) admitStage(id RequestID, q *kv.Stage) {
	p := pa.byID[q.ID]
	switch {
	case q.ID.IsZero() || q.Commit == 0 || q.Term == 0:
		pa.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "a Stage names no transaction, no timestamp or no term"))
	case q.Term > pa.term: // a later leader knows more
		pa.sink.Reply(id, nil, pa.partition.notLeader(0, q.Term))
	case p != nil && p.staged.at == q.Commit && p.phase >= locked:
		pa.sink.Reply(id, p.acknowledgement(), nil)
	case p != nil && p.staged.at == q.Commit && p.phase == locking:
		pa.awaitStaged(p, id)
	case q.Recover, p == nil, p.phase != inMemory, q.Term != pa.term, pa.closedAt(q.Commit), p.alreadyResolved(q.Commit):
		pa.refuseStage(id, q, p)
	default:
		pa.stage(p, id, q.Commit)
	}
}

// closedAt reports whether nothing may be staged at c any more: in-memory locks hold back neither what is
// closed nor the GC threshold (rule P4).
func (pa *participant) closedAt(c kv.Timestamp) bool {
	return c <= max(pa.timestamps.closing.newest, pa.retained.gcProposed)
}

// isOver reports whether what is locked in memory is a late copy, of a transaction that was resolved here at c: then
// this leader was told of c before. The timestamp of one that is not over was drawn after its lock was
// acknowledged, so above all that was observed then (rule B2).
func (p *prepared) alreadyResolved(c kv.Timestamp) bool {
	return c <= p.since.at
}

func (pa *participant) stage(p *prepared, id RequestID, c kv.Timestamp) {
	if c <= p.declared.newest {
		invariant.Violated("a timestamp is above all versions under its locks (rule B4): %d, %d", c, p.declared.newest)
	}
	p.phase, p.unapplied, p.staged.at, p.timer = locking, true, c, p.timer.Again(pa.sink.Now())
	pa.releaseClosing(p)
	pa.awaitStaged(p, id)
	pa.proposals.Add(p)
}

func (pa *participant) awaitStaged(p *prepared, id RequestID) {
	t := &lead.Ticket{Copy: p.tickets}
	p.tickets = t
	pa.requests.Add(t, id, p)
}

// sayNever promises that a transaction will not be staged here in the term that was named: who counts on
// that may abort it, while a deposed coordinator still counts acknowledgements (rule P7).
func (pa *participant) refuseStage(id RequestID, q *kv.Stage, p *prepared) {
	if q.Term == pa.term {
		if pa.seen.Full(pa.sink.Heard()) {
			pa.sink.Reply(id, nil, pa.overloaded("commits of the last moments", pa.opts.SeenIDsMax))
			return
		}
		pa.seen.Abort(q.ID, q.AsOf)
	}
	if p != nil && p.phase < locking {
		p.refuse(pa.aborted(p.ID))
	}
	pa.sink.Reply(id, nil, pa.aborted(q.ID))
}

// ignored reports whether a read at a timestamp need not look at the locks of a participant's part: they
// are staged above it (rule P10). What is only in memory may have its timestamp below it (rule P11).
func (s *staged) ignored(p *prepared, at kv.Timestamp) bool {
	return s.inMemory && s.at > at
}

// answeredStaged takes the answer to a read's question about a part of a parallel commit. It reports false if
// the read has to ask again.
func (q lockQuery) answeredStaged(i int, resp *kv.Response, err *kv.Error) bool {
	p := q.p
	f, ok := finalOutcomeOf(resp, err)
	switch {
	case p.phase > locked || p.finalOutcome.known:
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

// stageLen is the length of a stage: its header, its writes, its tail.
func stageLen(x *intent, a *kv.Attempt, participants []mvcc.Participant) int {
	return command.RecordHeaderLen(a, participants) + command.UvarintLen(uint64(len(x.guard.Latches))) + bodyLen(x)
}

// appendStageHeader encodes what precedes the writes of a transaction's part of this partition, which goes into the log
// with all its locks; at the anchor where names the others.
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

// moves notes that a lock in memory is staged, or goes.
func (pa *participant) releaseClosing(p *prepared) {
	if c := &pa.timestamps.closing; p.staged.closingNumber == c.number && c.inMemoryLocks > 0 {
		c.inMemoryLocks--
	}
}
