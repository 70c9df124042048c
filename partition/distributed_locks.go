package partition

import (
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/txn"
)

// anchorQuery tracks a participant's queries to a transaction's anchor about the outcome. They are
// sent when other requests wait for the transaction's locks.
type anchorQuery struct {
	kind    kv.AskKind
	pending bool
	at      kv.Instant // time of the latest query, initially the arrival time
}

// finalOutcome is a transaction's outcome as reported by its anchor.
type finalOutcome struct {
	known  bool
	commit kv.Timestamp // commit timestamp, or 0 if aborted
}

func (pa *participant) add(p *prepared) {
	pa.byID[p.ID] = p
	p.prev = pa.last
	if pa.last == nil {
		pa.first = p
	} else {
		pa.last.next = p
	}
	pa.last = p
}

func (pa *participant) remove(p *prepared) {
	delete(pa.byID, p.ID)
	if p.prev == nil {
		pa.first = p.next
	} else {
		p.prev.next = p.next
	}
	if p.next == nil {
		pa.last = p.prev
	} else {
		p.next.prev = p.prev
	}
	p.prev = nil
	p.next = nil
	p.detach()
	p.resumeReaders()
}

// admitResolve handles a Resolve, which delivers a transaction's outcome. If the transaction has no
// locks here, there is nothing to do and the Resolve is confirmed (rule F6). The node must first
// prove that it is still the leader, because a deposed leader cannot see its successor's locks, and
// the anchor deletes the record once all participants have confirmed.
func (pa *participant) admitResolve(id RequestID, q *kv.Resolve) {
	p := pa.byID[q.ID]
	switch {
	case q.ID.IsZero():
		pa.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "the Resolve request has no transaction ID"))
	case p == nil:
		pa.confirm(id, q)
	case p.phase < locking:
		// The Prepare was a late duplicate, or the transaction aborted (rules H9, P12).
		p.reject(pa.aborted(p.ID))
		pa.confirm(id, q)
	// The removal is committed, so the locks are gone under any later leader too (rule H7).
	case p.phase == unlocking:
		pa.sink.Reply(id, pa.acknowledgement(), nil)
	default:
		if p.phase == folding && p.resolves != nil { // the retries for thousands of stalled folds would pile up
			pa.requests.Answer(p.resolves, nil, pa.overloaded("Resolves of one transaction", 1))
			p.resolves = p.resolves.Duplicate
		}
		t := &lead.Ticket{Duplicate: p.resolves}
		p.resolves = t
		pa.requests.Add(t, id, p)
		pa.recordOutcome(p, finalOutcome{known: true, commit: q.Commit})
	}
}

// confirm responds that the transaction has no locks here. For a committed transaction, it first
// proves leadership with a barrier entry. An aborted transaction needs no proof, because the anchor
// ignores the response.
func (pa *participant) confirm(id RequestID, q *kv.Resolve) {
	if q.Commit == 0 {
		pa.sink.Reply(id, pa.acknowledgement(), nil)
		return
	}
	b := &barrierEntry{in: pa}
	b.tickets = &lead.Ticket{}
	pa.requests.Add(b.tickets, id, b)
	pa.proposals.Add(b)
}

// recordOutcome stores a transaction's outcome and starts removing its locks (rule F3).
func (pa *participant) recordOutcome(p *prepared, f finalOutcome) {
	if !p.finalOutcome.known {
		p.finalOutcome = f
	}
	pa.newestCommit = max(pa.newestCommit, f.commit)
	if f.commit != 0 {
		pa.feeds.committed(&p.guard, f.commit)
	}
	switch p.phase {
	case locked:
		pa.resolve(p)
	case inMemory:
		// A part that is locked only in memory cannot have committed, so it is a late duplicate or
		// was aborted (rule P12).
		p.reject(pa.aborted(p.ID))
	}
}

func (pa *participant) resolve(p *prepared) {
	if len(p.additions) > 0 && p.finalOutcome.commit != 0 {
		pa.folds.add(p)
	} else {
		pa.queueResolution(p)
	}
}

// queueResolution proposes the removal of the locks. Resolutions enter the log in the order of
// these calls, which folds rely on.
func (pa *participant) queueResolution(p *prepared) {
	p.phase = resolving
	r, committed := &resolution{p: p}, p.finalOutcome.commit != 0
	if committed && (len(p.additions) > 0 || p.Partition == pa.id && !p.staged.inMemory) {
		r.fold = p.foldCommand()
	}
	pa.proposals.AddDeferred(r)
	p.withdraw()
	if p.urgent() {
		pa.proposals.FlushDeferred()
	}
	if p.guard.Waiters() > 0 {
		p.releaseEarly()
	}
	if committed && p.localCommit != nil {
		p.respondWithSums()
	}
}

// urgent reports whether a request waits for the part.
func (p *prepared) urgent() bool { return p.guard.Waiters() > 0 || len(p.readers) > 0 }

// neverResolved reports whether the keys are known to have no versions from this transaction yet.
// Had the transaction been resolved here before, in any term, its commit timestamp would not be
// above prepared.lowerBound.
func (p *prepared) neverResolved() bool {
	return p.lowerBound.proven && p.finalOutcome.commit > p.lowerBound.at
}

// earlyReleaseBytesMax is the size of a part's writes up to which its values stay in memory while
// it is locked. The next writer of a key may need them before they are applied.
const earlyReleaseBytesMax = 4 << 10

// releaseEarly lets the waiting writers pass the locks, whose resolution must be queued ahead of
// all later commands (rule F8). It returns false if the writers must wait until the resolution is
// applied: the part has add locks, its values are only in the engine, or it may be a late duplicate
// below newer versions.
func (p *prepared) releaseEarly() bool {
	if len(p.additions) > 0 {
		return false
	}
	c := p.finalOutcome.commit
	if c != 0 && !(p.filled && p.neverResolved()) {
		return false
	}
	p.in.table.ReleaseResolvedEarly(&p.guard, c)
	return true
}

// resolution is the command that converts a transaction's locks into versions, or drops them if it
// aborted. It is proposed once, and only while the locks are in the log, so it always finds them
// (rules F5, F6).
type resolution struct {
	p    *prepared
	fold []byte // the encoded command, if it is a fold
}

func (r *resolution) EncodedLen() int {
	if r.fold != nil {
		return len(r.fold)
	}
	n := 1 + len(kv.TxID{}) + 8 + 1 + command.UvarintLen(uint64(len(r.p.guard.Latches)))
	for i := range r.p.guard.Latches {
		n += 1 + command.BytesLen(r.p.guard.Latches[i].Span.Start)
	}
	return n
}

func (r *resolution) Append(dst []byte) []byte {
	if r.fold != nil {
		return append(dst, r.fold...)
	}
	dst = command.AppendResolveHeader(dst, r.p.ID, r.p.finalOutcome.commit, r.p.neverResolved())
	dst = binary.AppendUvarint(dst, uint64(len(r.p.guard.Latches)))
	for i := range r.p.guard.Latches {
		strength, key := lockOf(&r.p.guard.Latches[i])
		dst = command.AppendBytes(append(dst, byte(strength)), key)
	}
	return dst
}

func (r *resolution) Taken() {}

// Committed confirms the resolution to the anchor. This must wait for the commit, because only then
// will the locks be removed even if the leader changes (rule H7). Until the entry is
// applied, readers take the values from the locks.
func (r *resolution) Committed() bool {
	p := r.p
	p.phase = unlocking
	for t := p.resolves; t != nil; t = t.Duplicate {
		r.p.in.requests.Answer(t, r.p.in.acknowledgement(), nil)
	}
	p.resolves = nil
	return p.urgent()
}

// Applied releases the locks in memory, which unblocks their waiters.
func (r *resolution) Applied() {
	p := r.p
	p.phase = resolved
	r.p.in.feeds.applied(&p.guard, p.finalOutcome.commit)
	r.p.in.table.Unlock(&p.guard)
	r.p.in.remove(p)
}

// awaited queries the anchor on behalf of a waiter. An older waiter wounds (aborts) the lock
// holder, while a younger one only requests its outcome.
func (p *prepared) awaited(waiter *intent) {
	switch p.phase {
	case folding:
		p.in.folds.expedite(p.finalOutcome.commit)
	case resolving:
		p.in.proposals.FlushDeferred()
		p.releaseEarly()
	case unlocking:
		if !p.releaseEarly() {
			p.in.sink.ApplyNow(p.in.partition)
		}
	}
	p.in.queryAnchor(p, queryKind(p, &waiter.guard))
}

func queryKind(h *prepared, waiter *txn.Guard) kv.AskKind {
	if waiter.OlderThan(&h.guard) {
		return kv.AskWound
	}
	return kv.AskQuery
}

// queryAnchor sends an outcome query to the transaction's anchor, unless an equivalent one is in
// flight.
func (pa *participant) queryAnchor(p *prepared, kind kv.AskKind) {
	if p.phase != locked && p.phase != inMemory {
		return
	}
	// A wound in flight also yields the outcome, so it covers a plain query. The reverse does not
	// hold: an older waiter must wound the holder, or the two could wait for each other.
	if p.anchorQuery.pending && (p.anchorQuery.kind == kv.AskWound || p.anchorQuery.kind == kind) {
		return
	}
	p.anchorQuery.kind = kind
	p.anchorQuery.pending = true
	p.anchorQuery.at = pa.sink.Now()
	pa.remote.send(pa.outcomeRequest(p, kind, 0), p, int(kind))
}

func (pa *participant) outcomeRequest(p *prepared, kind kv.AskKind, at kv.Timestamp) *kv.Request {
	return &kv.Request{Partition: p.Partition, Outcome: &kv.OutcomeOf{
		ID: p.ID, Term: p.Term, AsOf: p.AsOf, Anchor: p.Anchor, Ask: kind, At: at,
	}}
}

// handleResponse handles the anchor's response to queryAnchor.
func (p *prepared) handleResponse(kind int, resp *kv.Response, err *kv.Error) {
	// A wound may have been sent after a plain query. The query's response then leaves it pending.
	if int(p.anchorQuery.kind) == kind {
		p.anchorQuery.pending = false
	}
	if p.phase != locked && p.phase != inMemory {
		return
	}
	if f, ok := finalOutcomeOf(resp, err); ok {
		p.in.recordOutcome(p, f)
		return
	}
	p.in.remote.retryLater(p, 0)
}

// finalOutcomeOf extracts the final outcome from an anchor's response, and returns false if there
// is none. Here "no record" proves an abort: the locks still exist, and only an entry proposed by
// this leader could have removed them (rules D8c, E7, F3).
func finalOutcomeOf(resp *kv.Response, err *kv.Error) (finalOutcome, bool) {
	switch {
	case err != nil && err.Kind == kv.Expired:
		// The anchor has discarded the outcome, so all participants had confirmed it.
		return finalOutcome{known: true}, true
	case err != nil || resp.Outcome == kv.OutcomeUnknown:
		return finalOutcome{}, false
	case resp.Outcome == kv.OutcomeCommitted:
		return finalOutcome{known: true, commit: resp.Timestamp}, true
	}
	return finalOutcome{known: true}, true
}

// retry queries the anchor again if a request is still waiting for the locks.
func (p *prepared) retry(_ int) {
	if p.phase != locked && p.phase != inMemory || p.anchorQuery.pending {
		return
	}
	// Only the oldest waiter matters: if any waiter may wound the holder, that one may.
	p.in.table.Waiters(&p.guard, func(oldest *txn.Guard) bool {
		p.in.queryAnchor(p, queryKind(p, oldest))
		return false
	})
}

// lockQueryInterval is how often the anchor is queried about a lock even if no request waits for
// it.
const lockQueryInterval = 5 * time.Second

// tick queries the anchors of old locks, so that a failed coordinator cannot leave a lock behind
// (rule H9).
func (pa *participant) tick() {
	pa.folds.tick(pa.newestCommit)
	old := pa.sink.Now().Add(-lockQueryInterval)
	for p := pa.first; p != nil && p.arrivedAt <= old; p = p.next {
		if p.anchorQuery.at <= old {
			pa.queryAnchor(p, kv.AskQuery)
		}
	}
}

// lockedBelow reports whether a transaction prevents raising the GC threshold to g, either because
// it is staged at or below g, or because it read below g and holds or waits for locks. It queries
// the anchors of those locks. Without this check, a late duplicate of a Prepare could restore a
// deleted value below the GC threshold (rule J2).
func (ds *distributed) lockedBelow(g kv.Timestamp) (found bool) {
	for _, c := range ds.coordinator.undecided { // the result is independent of map order
		if c <= g {
			return true
		}
	}
	for p := ds.participant.first; p != nil; p = p.next {
		if p.oldest < g {
			found = true
			ds.participant.queryAnchor(p, kv.AskQuery)
		}
	}
	return found
}
