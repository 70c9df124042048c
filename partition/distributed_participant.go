package partition

import (
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// participant locks the keys that transactions anchored in other partitions read and write in this
// one.
type participant struct {
	*services
	commits     *commits
	feeds       *feeds
	remote      *remoteRequests
	lockedReads *lockedReads

	byID         map[kv.TxID]*prepared // never iterated
	first, last  *prepared             // list in arrival order
	newestCommit kv.Timestamp          // highest commit timestamp that anchors reported in this term
	counters     map[string]*counter   // by key; never iterated
	folds        folds
}

// preparedPhase is the progress of a transaction's part at a participant. It only increases.
type preparedPhase uint8

const (
	preparing preparedPhase = iota // waiting for latches or the engine
	inMemory                       // parallel commit: locked in memory and acknowledged (rule P1)
	locking                        // locks are being written to the log
	locked                         // locks are committed and acknowledged
	folding                        // committed; the add locks wait for those with lower timestamps (rule F12)
	resolving                      // removal of the locks is being written to the log
	unlocking                      // removal is committed and confirmed, but not applied
	resolved
)

// prepared is the local part of a transaction that is anchored in another partition, or that takes
// add locks at its anchor. It exists from the arrival of the Prepare until the locks are resolved.
type prepared struct {
	intent
	kv.Attempt
	adding
	in        *participant
	phase     preparedPhase
	unapplied bool // whether the locks are queued or logged but not applied
	// arrivedAt is the time at which the Prepare arrived, or a new leader restored the locks.
	arrivedAt kv.Instant
	// oldest is the oldest timestamp that the transaction depends on, which the GC threshold must
	// not pass. It is the read timestamp or, if the transaction read nothing, its AsOf timestamp
	// (rule H3).
	oldest       kv.Timestamp
	finalOutcome finalOutcome
	lowerBound   lowerBound
	anchorQuery  anchorQuery
	staged       staged // parallel commit state
	// savedLatches counts the latches, from the first, that are either shared or whose writes the
	// core has saved. It is used when the anchor's keyspace was deleted together with the outcome
	// (rule Q6).
	savedLatches int

	tickets  *lead.Ticket // Prepare and Stage requests awaiting a response
	resolves *lead.Ticket // Resolve requests waiting for the removal to commit
	readers  []*read      // reads waiting for the locks or their fold to be applied

	prev, next *prepared // list in arrival order
}

// lowerBound is a lower bound on a prepared transaction's commit timestamp. It is recorded when the
// locks are committed or, in a parallel commit, taken in memory.
type lowerBound struct {
	// at is the newest timestamp known at that moment. The commit timestamp is requested after the
	// acknowledgment, so it is above at (rule B2). at is 0 if an earlier leader may have
	// acknowledged the locks.
	at kv.Timestamp
	// proven is true if at is at least the commit timestamp of every transaction resolved here
	// before. This holds once the leader has received a timestamp in its own term: that timestamp
	// is above those resolved in earlier terms, and the leader knows those resolved in this term.
	// For a part that was staged in this term, only its own commit timestamp matters. That was requested
	// after an acknowledgment in this term (rule P3), so no earlier leader can have resolved it.
	proven bool
}

func (pa *participant) lowerBoundNow() lowerBound {
	return lowerBound{at: pa.newestKnown(), proven: pa.timestamps.received}
}

// admitPrepare handles a Prepare by validating and locking the transaction's reads and writes in
// this partition (rule H3).
func (pa *participant) admitPrepare(id RequestID, req *kv.Request) {
	q := req.Prepare
	if err := pa.limits().CheckPrepare(q); err != nil {
		pa.sink.Reply(id, nil, err)
		return
	}
	if p := pa.byID[q.ID]; p != nil {
		// Locks that are in the log without a commit timestamp cannot be staged.
		if q.InMemory && !p.staged.inMemory {
			pa.sink.Reply(id, nil, pa.aborted(q.ID))
			return
		}
		pa.prepareAgain(p, id)
		return
	}
	if pa.seal != unsealed {
		pa.sink.Reply(id, nil, pa.sealed())
		return
	}
	if pa.barrier.rejects(req) {
		pa.sink.Reply(id, nil, pa.aborted(q.ID))
		return
	}
	if q.InMemory && pa.promisedNotToStage(q) {
		pa.sink.Reply(id, nil, pa.aborted(q.ID))
		return
	}
	p := &prepared{
		in:        pa,
		Attempt:   q.Attempt,
		arrivedAt: pa.sink.Now(),
		staged:    staged{inMemory: q.InMemory},
	}
	p.anchorQuery.at = p.arrivedAt
	p.intent = intent{
		owner: p,
		req:   &kv.Commit{Start: q.Start, Reads: q.Reads, Spans: q.Spans, Writes: q.Writes},
		locks: true,
		timer: pa.newTimer(req.Trace),
	}
	p.oldest = q.Start
	if p.oldest == 0 {
		p.oldest = q.AsOf
	}
	if err := pa.declare(&p.intent); err != nil {
		pa.sink.Reply(id, nil, err)
		return
	}
	p.guard.Age = p.Age
	p.guard.Attempt = &p.Attempt
	p.localCommit = pa.localCommitOf(q)
	p.takeAddLocks()
	switch {
	case pa.admittedBytes > 0 && pa.admittedBytes+p.declared.bytes > pa.opts.CommitBytesMax:
		pa.sink.Reply(id, nil, pa.overloaded("bytes of unapplied commits", pa.opts.CommitBytesMax))
		return
	case len(pa.byID) >= pa.opts.PreparedMax:
		pa.sink.Reply(id, nil, pa.overloaded("prepared transactions", pa.opts.PreparedMax))
		return
	case !pa.table.Acquire(&p.guard):
		pa.sink.Reply(id, nil, pa.hotKey())
		return
	}
	pa.admittedBytes += p.declared.bytes
	pa.add(p)
	p.tickets = &lead.Ticket{}
	pa.requests.Add(p.tickets, id, p)
}

// prepareAgain handles a duplicate Prepare.
func (pa *participant) prepareAgain(p *prepared, id RequestID) {
	if p.phase >= locked || p.phase == inMemory {
		pa.sink.Reply(id, p.acknowledgement(), nil)
		return
	}
	copies := 1
	for t := p.tickets; t != nil; t = t.Duplicate {
		copies++
	}
	if oldest := p.tickets; oldest != nil && copies > pa.opts.DuplicatesMax {
		p.tickets = oldest.Duplicate
		pa.requests.Answer(oldest, nil, pa.waitedTooLong())
	}
	t := &lead.Ticket{Duplicate: p.tickets}
	p.tickets = t
	pa.requests.Add(t, id, p)
}

func (pa *participant) acknowledgement() *kv.Response {
	return &kv.Response{Term: pa.term, Observed: pa.sink.Observed()}
}

func (p *prepared) acknowledgement() *kv.Response {
	resp := p.in.acknowledgement()
	resp.Timing = p.timer.Timing()
	return resp
}

func (p *prepared) active() bool { return p.phase == preparing }

func (p *prepared) transaction() kv.TxID { return p.ID }

func (p *prepared) blocked() bool { return false }

// ready proposes the locks together with the evaluated values. In a parallel commit it takes the
// locks in memory instead, and for a recheck it takes none.
func (p *prepared) ready() {
	// Without this check, a late duplicate of a Prepare could lock a key again and be resolved
	// below the GC threshold, where it could restore a deleted value (rules H3, J2).
	if p.oldest < p.in.retained.gcProposed {
		p.reject(limits.TooOld(p.in.id, p.oldest, p.in.retained.gcProposed))
		return
	}
	if !p.admitAdditions() {
		return
	}
	if IsRecheck(&p.Attempt) {
		// The barrier proves that the evaluation has seen the partition's current state (rule C9).
		p.in.respondAfterBarrier(p, nil)
		return
	}
	if p.localCommit != nil {
		p.localCommit.results.sums = p.sums()
	}
	if p.declared.bytes <= earlyReleaseBytesMax {
		p.fillLatches()
	}
	if p.staged.inMemory {
		p.in.lockInMemory(p)
		return
	}
	p.phase = locking
	p.unapplied = true
	p.timer.Begin(p.in.sink.Now())
	p.in.proposals.Add(p)
}

func (pa *participant) acknowledge(p *prepared) {
	for t := p.tickets; t != nil; t = t.Duplicate {
		pa.requests.Answer(t, p.acknowledgement(), nil)
	}
	p.tickets = nil
}

func (p *prepared) reject(err *kv.Error) {
	p.addTiming(err)
	for t := p.in.dropPrepare(p); t != nil; t = t.Duplicate {
		p.in.requests.Answer(t, nil, err)
	}
}

// rejectOnValue rejects a Prepare because of a key's value. The error reveals that value, so it
// waits for a new barrier entry, which proves that the version is applied and that this node is
// still the leader.
func (p *prepared) rejectOnValue(f *failure) {
	p.addTiming(f.err)
	p.in.respondAfterBarrier(p, f.err)
}

// dropPrepare discards a Prepare that is not proposed. It returns the list of tickets that still
// need a response.
func (pa *participant) dropPrepare(p *prepared) *lead.Ticket {
	invariant.Check(p.phase < locking, "a proposed Prepare must not be dropped outside the log: %v", p.ID)
	p.phase = resolved
	p.task = nil
	pa.releaseGuard(&p.guard)
	pa.releaseClosing(p)
	pa.admittedBytes -= p.declared.bytes
	pa.remove(p)
	tickets := p.tickets
	p.tickets = nil
	return tickets
}

func (p *prepared) Taken() {}

// Committed acknowledges the locks. This must wait for the commit, because only then do the locks
// survive a leader change (rules H3 and P5). A part of a parallel commit is already
// in the lock table.
func (p *prepared) Committed() bool {
	if !p.staged.inMemory {
		p.lowerBound = p.in.lowerBoundNow()
		p.in.table.Lock(&p.guard)
	}
	p.phase = locked
	p.timer.End(p.in.sink.Now(), view.AwaitingConsensus)
	p.in.acknowledge(p)
	if p.finalOutcome.known {
		p.in.resolve(p)
	} else if p.staged.inMemory {
		// Query the anchor for the outcome if other requests began waiting for the locks while the
		// entry was in flight.
		p.retry(0)
	}
	return false
}

// Applied frees the request once the locks are in the engine, and resumes the reads that waited for
// them.
func (p *prepared) Applied() {
	p.in.admittedBytes -= p.declared.bytes
	p.unapplied = false
	p.req = nil
	p.declared = declared{}
	p.evaluation = evaluation{}
	p.resumeReaders()
}

func (p *prepared) resumeReaders() {
	readers := p.readers
	p.readers = nil
	for _, r := range readers {
		p.in.lockedReads.waitEnded(r)
	}
}

// newestKnown returns the newest timestamp that the node has observed or that this leader has
// learned from a transaction's outcome.
func (pa *participant) newestKnown() kv.Timestamp { return max(pa.sink.Observed(), pa.newestCommit) }

func (p *prepared) headerBytes() (bytes int, locks bool) {
	if IsRecheck(&p.Attempt) {
		return 0, false
	}
	return headBytes + command.RecordHeaderLen(&p.Attempt, nil), true
}

func (p *prepared) EncodedLen() int {
	if p.staged.at != 0 {
		return stageLen(&p.intent, &p.Attempt, nil)
	}
	n := 1 + command.AttemptLen(&p.Attempt) + command.UvarintLen(uint64(p.locks()))
	for i := range p.req.Writes {
		v := p.written(i)
		n += 1 + v.Len()
	}
	p.eachShared(func(s kv.Span) { n += 1 + command.BytesLen(s.Start) + command.BytesLen(s.End) })
	return n
}

func (p *prepared) Append(dst []byte) []byte {
	return p.tail(command.AppendWrites(p.head(dst), p.req.Writes, p.evaluation.values, true))
}

func (p *prepared) Entry(size int) []byte { return p.intent.entry(p, size) }

func (p *prepared) head(dst []byte) []byte {
	if p.staged.at != 0 {
		return appendStageHeader(dst, &p.intent, &p.Attempt, p.staged.at, nil)
	}
	return command.AppendPrepareHeader(dst, &p.Attempt, p.locks())
}

func (p *prepared) tail(dst []byte) []byte {
	if p.staged.at != 0 {
		return appendStageTail(dst, &p.intent)
	}
	p.eachShared(func(s kv.Span) { dst = command.AppendShared(dst, s) })
	return dst
}

// eachShared calls f for each shared lock. The span of a key lock has no End.
func (p *prepared) eachShared(f func(kv.Span)) {
	for i := range p.guard.Latches {
		if x := &p.guard.Latches[i]; x.Mode == txn.Shared {
			f(x.Span)
		}
	}
}

func (p *prepared) locks() int {
	n := len(p.req.Writes)
	p.eachShared(func(kv.Span) { n++ })
	return n
}

// Canceled leaves the Prepare in its queues, so that the coordinator's retry finds it again.
func (p *prepared) Canceled(t *lead.Ticket) { p.leave(t) }

func (p *prepared) leave(t *lead.Ticket) {
	for _, list := range []**lead.Ticket{&p.tickets, &p.resolves} {
		for x := list; *x != nil; x = &(*x).Duplicate {
			if *x == t {
				*x = t.Duplicate
				return
			}
		}
	}
}

func (p *prepared) Expired(t *lead.Ticket) {
	p.leave(t)
	p.in.sink.Reply(t.ID, nil, p.in.waitedTooLong())
	if p.phase == preparing {
		err := kv.Errorf(kv.Aborted, "transaction %v waited too long in partition %d", p.ID, p.in.id).
			WithRemedy("; retry it with a new ID")
		p.reject(err)
	}
}

func (p *prepared) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return p.in.partition.notLeader(leader, term)
}

// lockOf returns the strength and key under which a latch is stored as a lock on disk.
func lockOf(x *txn.Latch) (strength mvcc.Strength, key kv.Key) {
	if x.Mode == txn.Shared {
		return mvcc.Shared, x.Span.Start
	}
	return mvcc.Exclusive, x.Span.Start
}
