package revision

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/txn"
)

// feed tells what changes. The newest committed revisions are in memory while somebody asks for them; older ones are read from the engine.
// All that is told is committed, so it needs no lease.
//
// Invariant: ring has all revisions in (from, committed], each whole or, if it has very many
// changes, as the span of their keys.
type feed struct {
	leader      *leader
	ring        txn.FIFO[ringEntry]
	from        kv.Revision
	bytes       int
	lastRequest kv.Instant // when somebody last asked; 0: nobody does
	waiting     []*poll    // oldest first
	// previous: some of them want what was there before. Then the transactions gather it, so that the engine need not be asked again.
	previous bool
}

// revised is one revision with what it has changed.
type ringEntry struct {
	revision kv.Revision
	changes  []change // nil: they are too many to search for each request, and the engine has them
	span     kv.Span  // contains their keys, if changes is nil
	bytes    int
}

// ringBytesPerChange limits the changes that the ring keeps of one revision, to 4,096 by default.
// The event loop searches them for every request.
const ringBytesPerChange = 8 << 10

// quietAfter is how long the newest changes are kept though nobody asks.
const feedIdleTimeout = kv.Instant(30 * time.Second)

// poll is somebody who waits for a change.
type poll struct {
	in       *feed
	ticket   lead.Ticket
	q        *kv.Changes
	seen     kv.Revision // nothing up to it concerns them
	until    kv.Instant
	finished bool
}

func (f *feed) begin() { f.from = f.leader.history.committed }

// add takes a revision that is committed, with its changes or else a span that contains their keys.
func (f *feed) add(r kv.Revision, changes []change, unlisted *kv.Span) {
	if f.lastRequest == 0 {
		f.from = r
		return
	}
	if len(changes) == 0 && unlisted == nil { // a jump: the ring is indexed by consecutive revisions, so it restarts
		f.ring, f.from, f.bytes = txn.FIFO[ringEntry]{}, r, 0
		return
	}
	x := ringEntry{revision: r, changes: changes}
	if len(changes) > max(f.leader.partition.opts.RecentBytesMax/ringBytesPerChange, 2) {
		unlisted = new(spanOf(len(changes), func(i int) kv.Key { return changes[i].Key }))
	}
	if unlisted != nil {
		x.changes, x.span, x.bytes = nil, *unlisted, len(unlisted.Start)+len(unlisted.End)
	}
	for i := range x.changes {
		x.bytes += bytesOf(&changes[i])
	}
	f.ring.Push(x)
	f.bytes += x.bytes
	for f.bytes > f.leader.partition.opts.RecentBytesMax && f.ring.Len() > 1 {
		f.drop()
	}
}

func bytesOf(c *change) int {
	n := len(c.Key) + len(c.Value)
	if c.previous.value != nil {
		n += len(c.previous.value.Value)
	}
	return n
}

func (f *feed) drop() {
	x, _ := f.ring.Pop()
	f.from, f.bytes = x.revision, f.bytes-x.bytes
}

func (f *feed) admit(id RequestID, q *kv.Changes) {
	h := &f.leader.history
	f.lastRequest = f.leader.partition.sink.Now()
	f.previous = f.previous || q.Previous
	if q.After+1 < h.compacted && (q.Wait <= 0 || q.After < f.from) { // who waits follows the changes: a compaction must not overtake them
		f.leader.replyUnderLease(id, nil, compacted(q.After+1, h.compacted))
		return
	}
	if q.After < f.from || q.Before != 0 || q.Piece { // all committed gaps lie before the ring
		if err := checkWatchStart(h.gaps.Between(0, h.committed), q.After); err != nil {
			f.leader.replyUnderLease(id, nil, err)
			return
		}
		f.fromEngine(id, q)
		return
	}
	if p := f.page(q, q.After); !p.empty() {
		f.replyWithPage(id, q, p)
		return
	}
	if q.Wait <= 0 {
		f.reply(id, page{upTo: max(h.committed, q.After)})
		return
	}
	p := &poll{in: f, q: q, seen: max(h.committed, q.After), until: f.lastRequest.Add(q.Wait)}
	f.leader.requests.Add(&p.ticket, id, p)
	f.waiting = append(f.waiting, p)
}

// fromEngine responds once all that is committed is applied: the engine may not show After yet.
func (f *feed) fromEngine(id RequestID, q *kv.Changes) {
	h := &f.leader.history
	f.leader.reads.await(id, h.committed, &changesLook{q: q, upTo: h.committed, compacted: h.compacted})
}

func (f *feed) reply(id RequestID, p page) {
	f.leader.partition.sink.Reply(id, f.leader.response(p.answer(f.leader.history.compacted)), nil)
}

// page is what is in memory behind a revision, if any of it is asked for.
func (f *feed) page(q *kv.Changes, seen kv.Revision) page {
	left := pageBytes(q)
	p, span := page{upTo: f.leader.history.committed}, q.Span()
	for i := max(0, int(seen-f.from)); i < f.ring.Len(); i++ {
		r := f.ring.At(i)
		before := len(p.changes)
		for j := range r.changes {
			c := &r.changes[j]
			if !span.Contains(c.Key) {
				continue
			}
			x := publicChange(c, q.Previous)
			left -= changeBytes(q, &x)
			p.changes = append(p.changes, x)
			p.unknown = p.unknown || q.Previous && !c.previous.known && c.previous.value != nil
		}
		absent := r.changes == nil && r.span.Overlaps(span)
		switch {
		case before > 0 && (left < 0 || absent):
			p.changes, p.upTo = p.changes[:before], r.revision-1
			return p
		case absent:
			omitted := r.span.Clamp(span)
			return page{upTo: r.revision, omitted: &omitted}
		case left < 0 && q.Bounded && len(p.changes) > 1:
			return omit(p.changes)
		}
	}
	return p
}

// tell responds with a page that is not empty, after the engine has supplied what it lacks.
func (f *feed) replyWithPage(id RequestID, q *kv.Changes, p page) {
	if p.unknown {
		f.leader.reads.await(id, p.upTo, &previousLook{q: q, page: p, compacted: f.leader.history.compacted})
		return
	}
	if p.omitted != nil && !q.Bounded {
		whole := *q
		whole.After = p.upTo - 1
		f.fromEngine(id, &whole)
		return
	}
	f.reply(id, p)
}

func publicChange(c *change, previous bool) kv.Change {
	x := kv.Change{KeyValue: c.KeyValue, Deleted: c.deleted}
	if previous {
		x.Previous = c.previous.value
	}
	return x
}

// run tells those who wait what has come since.
func (f *feed) run() {
	left := f.waiting[:0]
	for _, p := range f.waiting {
		if f.waits(p) {
			left = append(left, p)
		}
	}
	clear(f.waiting[len(left):])
	f.waiting = left
}

// waits reports whether there is still nothing for somebody.
func (f *feed) waits(p *poll) bool {
	committed := f.leader.history.committed
	switch {
	case p.finished:
		return false
	case p.seen >= committed:
		return true
	case p.seen < f.from: // memory has moved on: what they miss is read from the engine when they ask again
		f.leader.requests.Remove(&p.ticket)
		f.reply(p.ticket.ID, page{upTo: p.seen})
		return false
	}
	found := f.page(p.q, p.seen)
	if found.empty() {
		p.seen = committed
		return true
	}
	f.leader.requests.Remove(&p.ticket)
	f.replyWithPage(p.ticket.ID, p.q, found)
	return false
}

// tick answers those who have waited long enough, and forgets what nobody asks for.
func (f *feed) tick() {
	now := f.leader.partition.sink.Now()
	for _, p := range f.waiting {
		if !p.finished && now >= p.until {
			p.finished = true
			f.leader.requests.Remove(&p.ticket)
			f.reply(p.ticket.ID, page{upTo: p.seen})
		}
	}
	if f.lastRequest != 0 && len(f.waiting) == 0 && now-f.lastRequest > feedIdleTimeout {
		f.lastRequest, f.previous = 0, false
		for f.ring.Len() > 0 {
			f.drop()
		}
	}
}

// Canceled implements lead.Work.
func (p *poll) Canceled(*lead.Ticket) { p.finished = true }

// Expired implements lead.Work.
func (p *poll) Expired(t *lead.Ticket) {
	p.finished = true
	p.in.reply(t.ID, page{upTo: p.seen})
}

// Deposed implements lead.Work.
func (p *poll) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return p.in.leader.partition.notLeader(leader, term)
}
