package partition

import (
	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// participant locks what transactions with their anchor elsewhere read and write here.
type participant struct {
	*services
	commits     *commits
	claims      *claims
	feeds       *feeds
	remote      *remoteRequests
	lockedReads *lockedReads

	byID         map[kv.TxID]*prepared // never iterated
	first, last  *prepared             // in order of arrival
	newestCommit kv.Timestamp          // the newest commit timestamp among the fates told in this term
}

// preparedPhase of a participant's part of a transaction. It only goes up.
type preparedPhase uint8

const (
	preparing preparedPhase = iota // waits for its latches and for the engine
	inMemory                       // locked in memory and acknowledged, of a parallel commit (rule P1)
	locking                        // its locks are on their way to the log
	locked                         // and there: acknowledged
	resolving                      // their removal is on its way
	unlocking                      // and in the log: confirmed
	resolved
)

// prepared is what a transaction with its anchor elsewhere reads and writes here, from its Prepare
// until its locks are resolved.
type prepared struct {
	intent
	kv.Attempt
	in    *participant
	phase preparedPhase
	// oldest is what must not be below the GC threshold: s, or for blind ones what their client had observed (rule H3).
	oldest       kv.Timestamp
	tickets      *lead.Ticket // copies of the Prepare
	resolves     *lead.Ticket // wait until the removal of the locks is in the log
	readers      []*read      // wait until the locks are in the engine
	finalOutcome finalOutcome
	since        since
	anchorQuery  anchorQuery
	arrived      arrival
	staged       staged    // of a parallel commit
	unapplied    bool      // its locks are on their way to the log, or from there to the engine
	prev, next   *prepared // in the order of arrival
}

// arrival is how a prepare came here, or was found by a new leader.
type arrival struct {
	at kv.Instant
	// unclaimed: it was a client's copy, and the coordinator's own has not come in this term. So no acknowledgement counts, and
	// the leader may drop all of it (rule H10).
	unclaimed bool
}

// since is a bound of timestamps, as of when the locks of a prepare were committed, or held in memory.
type since struct {
	// at is the newest observed timestamp then. The acknowledgement came later, and so did the draw of
	// the commit timestamp: it is above at (rule B2). 0: an earlier leader may have acknowledged.
	at kv.Timestamp
	// proven says that at is not below the commit timestamp of anything that was resolved here before: what was
	// resolved in this term, its leader was told of; what was resolved in an earlier one was drawn before a
	// draw that was answered in this one.
	proven bool
}

func (pa *participant) sinceNow() since {
	return since{at: pa.newestKnown(), proven: pa.timestamps.answered}
}

// admitPrepare locks what a transaction reads and writes here (rule H3).
func (pa *participant) admitPrepare(id RequestID, req *kv.Request) {
	q := req.Prepare
	if err := pa.limits().CheckPrepare(q); err != nil {
		pa.sink.Reply(id, nil, err)
		return
	}
	if p := pa.byID[q.ID]; p != nil {
		if q.InMemory && !p.staged.inMemory { // a client's copy came first, and what is locked durably cannot be staged (rule H10)
			pa.sink.Reply(id, nil, pa.aborted(q.ID))
			return
		}
		if p.arrived.unclaimed && !q.Ahead && !pa.claim(p) {
			pa.sink.Reply(id, nil, pa.unclaimedTooLong(p.ID))
			return
		}
		pa.prepareAgain(p, id)
		return
	}
	if pa.gate.seal != unsealed {
		pa.sink.Reply(id, nil, pa.sealed())
		return
	}
	if pa.gate.refuses(req) {
		pa.sink.Reply(id, nil, pa.aborted(q.ID))
		return
	}
	if q.InMemory && pa.promisedNever(q) {
		pa.sink.Reply(id, nil, pa.aborted(q.ID))
		return
	}
	p := &prepared{in: pa, Attempt: q.Attempt, arrived: arrival{at: pa.sink.Now(), unclaimed: q.Ahead}, staged: staged{inMemory: q.InMemory}}
	p.anchorQuery.at = p.arrived.at
	p.intent = intent{owner: p, req: &kv.Commit{Start: q.Start, Reads: q.Reads, Spans: q.Spans, Writes: q.Writes}, locks: true, timer: pa.newTimer(req.Trace)}
	p.oldest = q.Start
	if p.oldest == 0 {
		p.oldest = q.AsOf
	}
	if err := p.declare(pa.opts.EncodeAheadBytes); err != nil {
		pa.sink.Reply(id, nil, err)
		return
	}
	switch {
	case pa.admitted > 0 && pa.admitted+p.declared.bytes > pa.opts.CommitBytesMax:
		pa.sink.Reply(id, nil, pa.overloaded("bytes of commits that are not applied", pa.opts.CommitBytesMax))
		return
	case len(pa.byID) >= pa.opts.PreparedMax:
		pa.sink.Reply(id, nil, pa.overloaded("prepared transactions", pa.opts.PreparedMax))
		return
	case !pa.table.Acquire(&p.guard):
		pa.sink.Reply(id, nil, pa.overloaded("commits that wait for the same key", pa.opts.WaitersPerKeyMax))
		return
	}
	pa.admitted += p.declared.bytes
	pa.add(p)
	p.tickets = &lead.Ticket{}
	pa.requests.Add(p.tickets, id, p)
}

// prepareAgain answers another copy of a Prepare.
func (pa *participant) prepareAgain(p *prepared, id RequestID) {
	if p.phase >= locked || p.phase == inMemory {
		pa.sink.Reply(id, p.acknowledgement(), nil)
		return
	}
	copies := 1
	for t := p.tickets; t != nil; t = t.Copy {
		copies++
	}
	if oldest := p.tickets; oldest != nil && copies > pa.opts.CopiesMax {
		p.tickets = oldest.Copy
		pa.requests.Answer(oldest, nil, pa.waitedTooLong())
	}
	t := &lead.Ticket{Copy: p.tickets}
	p.tickets = t
	pa.requests.Add(t, id, p)
}

func (pa *participant) acknowledgement() *kv.Response {
	return &kv.Response{Term: pa.term, Heard: pa.sink.Heard()}
}

func (p *prepared) acknowledgement() *kv.Response {
	resp := p.in.acknowledgement()
	resp.Timing = p.timer.Timing()
	return resp
}

func (p *prepared) wanted() bool { return p.phase == preparing }

func (p *prepared) transaction() (kv.TxID, kv.Age) { return p.ID, p.Age }

// ready queues the locks, with what the writes come to, for the log.
func (p *prepared) ready() {
	if p.oldest < p.in.retained.gcProposed {
		p.refuse(limits.TooOld(p.in.id, p.oldest, p.in.retained.gcProposed))
		return
	}
	if p.staged.inMemory {
		p.in.hold(p)
		return
	}
	p.phase, p.unapplied = locking, true
	p.timer.Begin(p.in.sink.Now())
	p.in.proposals.Add(p)
}

func (pa *participant) acknowledge(p *prepared) {
	for t := p.tickets; t != nil; t = t.Copy {
		pa.requests.Answer(t, p.acknowledgement(), nil)
	}
	p.tickets = nil
}

func (p *prepared) refuse(err *kv.Error) {
	p.addTiming(err)
	for t := p.in.dropPrepare(p); t != nil; t = t.Copy {
		p.in.requests.Answer(t, nil, err)
	}
}

// refuseBy reveals what a key holds: so it is told once the version is applied and an entry of this
// term, proposed now, has proved that this node leads.
func (p *prepared) refuseOnValue(_ kv.Key, err *kv.Error) {
	p.addTiming(err)
	p.in.proposals.Add(&barrier{in: p.in, tickets: p.in.dropPrepare(p), err: err})
}

// barrier is a command that does nothing: once it is applied, everything before it is, and this node
// led when it was proposed.
type barrier struct {
	in      *participant
	tickets *lead.Ticket // who waits for that
	err     *kv.Error    // what they are told; nil: that all is well
}

func (b *barrier) EncodedLen() int { return 1 }

func (b *barrier) Append(dst []byte) []byte { return append(dst, byte(command.KindBarrier)) }

func (b *barrier) Taken() {}

func (b *barrier) Committed() bool { return true }

func (b *barrier) Applied() {
	for t := b.tickets; t != nil; t = t.Copy {
		switch {
		case !b.in.requests.Has(t): // waited too long
		case b.err != nil:
			b.in.requests.Answer(t, nil, b.err)
		default:
			b.in.requests.Answer(t, b.in.acknowledgement(), nil)
		}
	}
}

func (b *barrier) Canceled(*lead.Ticket) {}

func (b *barrier) Expired(t *lead.Ticket) { b.in.sink.Reply(t.ID, nil, b.in.waitedTooLong()) }

func (b *barrier) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return b.in.partition.notLeader(leader, term)
}

// dropPrepare ends a prepare that is not proposed; it returns those who wait for it.
func (pa *participant) dropPrepare(p *prepared) *lead.Ticket {
	invariant.Check(p.phase < locking, "what is proposed is decided by the log alone: %v", p.ID)
	p.phase, p.task = resolved, nil
	pa.commits.release(&p.guard)
	pa.releaseClosing(p)
	pa.admitted -= p.declared.bytes
	pa.remove(p)
	ts := p.tickets
	p.tickets = nil
	return ts
}

func (p *prepared) Taken() {}

// Committed: whatever becomes of this leader, the locks will be there. Only now are they acknowledged (rules H3 and P5,
// docs/adr/0025). A part of a parallel commit is locked in memory already.
func (p *prepared) Committed() bool {
	if !p.staged.inMemory {
		p.since = p.in.sinceNow()
		p.in.table.Lock(&p.guard)
	}
	p.phase = locked
	p.timer.End(p.in.sink.Now(), view.Agreeing)
	p.in.acknowledge(p)
	if p.finalOutcome.known {
		p.in.resolve(p)
	} else if p.staged.inMemory {
		p.retry(0) // who came while it was on its way has not asked
	}
	return false
}

// Applied: the locks are in the engine, with what they hold.
func (p *prepared) Applied() {
	p.in.admitted -= p.declared.bytes
	p.unapplied = false
	p.req, p.declared = nil, declared{}
	for i := range p.guard.Latches {
		p.guard.Latches[i].Write = txn.Pending{} // the engine has it
	}
	for _, r := range p.readers {
		p.in.lockedReads.lockAnswered(r)
	}
	p.readers = nil
}

// newestHere is the newest timestamp that is known here: observed, or of a transaction whose fate was told.
func (pa *participant) newestKnown() kv.Timestamp { return max(pa.sink.Heard(), pa.newestCommit) }

func (p *prepared) headerBytes() (bytes int, locks bool) {
	return headBytes + command.RecordHeaderLen(&p.Attempt, nil), true
}

func (p *prepared) EncodedLen() int {
	if p.staged.at != 0 {
		return stageLen(&p.intent, &p.Attempt, nil)
	}
	n := 1 + command.AttemptLen(&p.Attempt) + command.UvarintLen(uint64(p.locks()))
	for i := range p.req.Writes {
		v, tombstone := p.written(i)
		n += command.ExclusiveLen(p.req.Writes[i].Key, v, tombstone)
	}
	p.eachShared(func(s kv.Span) { n += 1 + command.BytesLen(s.Start) + command.BytesLen(s.End) })
	return n
}

func (p *prepared) Append(dst []byte) []byte {
	return p.tail(command.AppendWrites(p.head(dst), p.req.Writes, p.declared.values, true))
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

// eachShared calls f for what is locked shared; a key has no End.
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

func (p *prepared) Canceled(t *lead.Ticket) {
	p.leave(t)
	if p.arrived.unclaimed && p.phase == preparing && p.tickets == nil {
		p.in.dropPrepare(p)
	}
}

func (p *prepared) leave(t *lead.Ticket) {
	for _, list := range []**lead.Ticket{&p.tickets, &p.resolves} {
		for x := list; *x != nil; x = &(*x).Copy {
			if *x == t {
				*x = t.Copy
				return
			}
		}
	}
}

func (p *prepared) Expired(t *lead.Ticket) {
	p.leave(t)
	p.in.sink.Reply(t.ID, nil, p.in.waitedTooLong())
	if p.phase == preparing {
		err := kv.Errorf(kv.Aborted, "transaction %v waited too long in partition %d: run it again under a new id", p.ID, p.in.id)
		p.refuse(err)
	}
}

func (p *prepared) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return p.in.partition.notLeader(leader, term)
}

// lockOf is what the latch of a guard is on the disk.
func lockOf(x *txn.Latch) (strength mvcc.Strength, key kv.Key) {
	if x.Mode == txn.Shared {
		return mvcc.Shared, x.Span.Start
	}
	return mvcc.Exclusive, x.Span.Start
}
