package partition

import (
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/txn"
)

// question is what the anchor of a transaction is being asked, because others wait for its locks.
type anchorQuery struct {
	ask     kv.AskKind
	pending bool
	at      kv.Instant // of the newest; before there was one, of the arrival
	saved   int        // how many of the latches need not be saved any more if the anchor is gone (rule Q6)
}

// fate is what the anchor said of a transaction.
type finalOutcome struct {
	known  bool
	commit kv.Timestamp // 0: aborted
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
	p.prev, p.next = nil, nil
}

// admitResolve brings the fate of a transaction. Without a lock of it there is nothing to do, and
// that confirms it (rule F6): but only once this node has proved that it leads, for a deposed leader does not
// see the locks of its successor, and the anchor forgets what all have confirmed.
func (pa *participant) admitResolve(id RequestID, q *kv.Resolve) {
	p := pa.byID[q.ID]
	switch {
	case q.ID.IsZero():
		pa.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "a Resolve names no transaction"))
	case p == nil:
		pa.confirm(id, q)
	case p.phase < locking: // it is a late copy, or the transaction is aborted (rules H9, P12)
		p.refuse(pa.aborted(p.ID))
		pa.confirm(id, q)
	case p.phase == unlocking:
		pa.sink.Reply(id, pa.acknowledgement(), nil)
	default:
		t := &lead.Ticket{Copy: p.resolves}
		p.resolves = t
		pa.requests.Add(t, id, p)
		pa.recordOutcome(p, finalOutcome{known: true, commit: q.Commit})
	}
}

// confirm says that there is no lock of a transaction. Nobody counts the answers of an aborted one.
func (pa *participant) confirm(id RequestID, q *kv.Resolve) {
	if q.Commit == 0 {
		pa.sink.Reply(id, pa.acknowledgement(), nil)
		return
	}
	b := &barrier{in: pa}
	b.tickets = &lead.Ticket{}
	pa.requests.Add(b.tickets, id, b)
	pa.proposals.Add(b)
}

// learn notes the fate of a transaction, and has its locks removed (rule F3).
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
		if p.finalOutcome.commit != 0 {
			pa.claims.beginEarly(&p.guard)
		}
	case inMemory: // what is not staged cannot be committed: a late copy, or aborted (rule P12)
		p.refuse(pa.aborted(p.ID))
	}
}

func (pa *participant) resolve(p *prepared) {
	p.phase = resolving
	r := &resolution{p: p, first: p.since.proven && p.finalOutcome.commit > p.since.at}
	if p.guard.Waiters() > 0 {
		pa.proposals.Add(r)
		return
	}
	pa.proposals.AddDeferred(r)
}

// resolution is the command that turns the locks of a transaction into versions, or drops them. It is
// proposed only while they are in the log, once: so it finds them (rules F5, F6).
type resolution struct {
	p *prepared
	// first says that the keys have no versions of the transaction yet. Had it been resolved here before, in
	// this term or an earlier one, then its commit timestamp would not be above prepared.since.
	first bool
}

func (r *resolution) EncodedLen() int {
	n := 1 + len(kv.TxID{}) + 8 + 1 + command.UvarintLen(uint64(len(r.p.guard.Latches)))
	for i := range r.p.guard.Latches {
		n += 1 + command.BytesLen(r.p.guard.Latches[i].Span.Start)
	}
	return n
}

func (r *resolution) Append(dst []byte) []byte {
	dst = command.AppendResolveHeader(dst, r.p.ID, r.p.finalOutcome.commit, r.first)
	dst = binary.AppendUvarint(dst, uint64(len(r.p.guard.Latches)))
	for i := range r.p.guard.Latches {
		strength, key := lockOf(&r.p.guard.Latches[i])
		dst = command.AppendBytes(append(dst, byte(strength)), key)
	}
	return dst
}

func (r *resolution) Taken() {}

// Committed: whatever becomes of this leader, the locks will go. Only now is the anchor told (rule H7, docs/adr/0025). Who
// reads meanwhile is told what the locks hold; who writes waits until they are gone.
func (r *resolution) Committed() bool {
	p := r.p
	p.phase = unlocking
	for t := p.resolves; t != nil; t = t.Copy {
		r.p.in.requests.Answer(t, r.p.in.acknowledgement(), nil)
	}
	p.resolves = nil
	return p.guard.Waiters() > 0
}

// Applied: the locks are gone. Whoever waited for that goes on.
func (r *resolution) Applied() {
	p := r.p
	p.phase = resolved
	r.p.in.feeds.applied(&p.guard, p.finalOutcome.commit)
	r.p.in.table.Unlock(&p.guard)
	r.p.in.remove(p)
}

// awaited: an older one wounds the holder, a younger one asks what became of it.
func (p *prepared) awaited(waiter *intent) {
	_, age := waiter.owner.transaction()
	switch p.phase {
	case resolving:
		p.in.proposals.FlushDeferred()
	case unlocking:
		p.in.sink.Hasten(p.in.partition)
	}
	p.in.queryAnchor(p, pushKind(p, age))
}

func pushKind(h *prepared, waiter kv.Age) kv.AskKind {
	if waiter.OlderThan(h.Age) {
		return kv.AskWound
	}
	return kv.AskQuery
}

// inquire asks the anchor, unless that is under way. Of what is unclaimed the anchor may not have heard yet, and would abort it.
func (pa *participant) queryAnchor(p *prepared, ask kv.AskKind) {
	if p.arrived.unclaimed || p.phase != locked && p.phase != inMemory || p.anchorQuery.pending && (p.anchorQuery.ask == kv.AskWound || p.anchorQuery.ask == ask) {
		return
	}
	p.anchorQuery.ask, p.anchorQuery.pending, p.anchorQuery.at = ask, true, pa.sink.Now()
	pa.remote.ask(pa.outcomeRequest(p, ask, 0), p, int(ask))
}

func (pa *participant) outcomeRequest(p *prepared, ask kv.AskKind, at kv.Timestamp) *kv.Request {
	return &kv.Request{Partition: p.Partition, Outcome: &kv.OutcomeOf{
		ID: p.ID, Term: p.Term, AsOf: p.AsOf, Anchor: p.Anchor, Ask: ask, At: at,
	}}
}

// answered is the anchor's answer to a question of those who wait for the locks.
func (p *prepared) answered(ask int, resp *kv.Response, err *kv.Error) {
	if int(p.anchorQuery.ask) == ask {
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

// fateIn is what an answer to a question says for ever. "No record" is proof of the abort here: the
// locks are there, and nothing in the log can have removed them but what this leader proposes (rules D8c, E7, F3).
func finalOutcomeOf(resp *kv.Response, err *kv.Error) (finalOutcome, bool) {
	switch {
	case err != nil && err.Kind == kv.Expired:
		return finalOutcome{known: true}, true // the outcome is forgotten, so all its participants had confirmed
	case err != nil || resp.Outcome == kv.OutcomeUnknown:
		return finalOutcome{}, false
	case resp.Outcome == kv.OutcomeCommitted:
		return finalOutcome{known: true, commit: resp.Timestamp}, true
	}
	return finalOutcome{known: true}, true
}

// retry asks again while somebody waits.
func (p *prepared) retry(_ int) {
	if p.phase != locked && p.phase != inMemory || p.anchorQuery.pending {
		return
	}
	waits, ask := false, kv.AskQuery
	p.in.table.Waiters(&p.guard, func(g *txn.Guard) bool {
		_, age := g.Owner.(*intent).owner.transaction()
		waits, ask = true, pushKind(p, age)
		return ask != kv.AskWound
	})
	if waits {
		p.in.queryAnchor(p, ask)
	}
}

// watchEvery is after how long a lock is asked about even if nobody waits for it.
const lockQueryInterval = 5 * time.Second

// tick looks at the locks that stay, so that none is left behind by an anchor that went away
// (rule H9).
func (pa *participant) tick() {
	pa.dropUnclaimed()
	old := pa.sink.Now().Add(-lockQueryInterval)
	for p := pa.first; p != nil && p.arrived.at <= old; p = p.next {
		if p.anchorQuery.at <= old {
			pa.queryAnchor(p, kv.AskQuery)
		}
	}
}

// lockedBelow reports whether a transaction with s below g has or awaits locks; their anchors are asked
// about those that are there (rule J2). A late copy of its Prepare could bring a value back below the GC threshold.
func (ds *distributed) lockedBelow(g kv.Timestamp) (found bool) {
	for _, c := range ds.coordinator.undecided { // any: the order does not show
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
