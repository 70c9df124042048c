package revision

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
)

// feed serves requests for changes. While requests keep arriving, it holds the newest committed
// revisions in memory. Older revisions are read from the engine. It reports only committed changes,
// so its responses do not need the leader's lease.
type feed struct {
	leader      *leader
	ring        ring       // ends at the committed revision
	lastRequest kv.Instant // time of the latest request; 0 while the feed is idle
	waiting     []*poll    // oldest first
	// previous is set once a request has asked for previous values. Transactions then read those
	// values ahead, which saves the feed a second engine read.
	previous bool
}

// feedIdleTimeout is how long recent changes are kept in memory after the last request.
const feedIdleTimeout = kv.Instant(30 * time.Second)

// poll is a long-polling request that waits for a change.
type poll struct {
	in       *feed
	ticket   lead.Ticket
	q        *kv.Changes
	seen     kv.Revision // no matching change exists up to this revision
	until    kv.Instant
	finished bool
}

func (f *feed) begin() { f.ring.from = f.leader.history.committed }

// add appends a committed revision, given either its changes or a span that covers their keys.
func (f *feed) add(r kv.Revision, changes []change, unlisted *kv.Span) {
	if f.lastRequest == 0 {
		f.ring.from = r
		return
	}
	if len(changes) == 0 && unlisted == nil {
		// Revisions were skipped; empty the ring, whose revisions must be consecutive.
		f.ring = ring{from: r}
		return
	}
	f.ring.add(r, changes, unlisted, f.leader.partition.opts.RecentBytesMax)
}

func (f *feed) admit(id RequestID, q *kv.Changes) {
	h := &f.leader.history
	f.lastRequest = f.leader.partition.sink.Now()
	f.previous = f.previous || q.Previous
	// A long-polling watcher is served from the ring even after a compaction, so that a compaction
	// cannot cancel a watcher that is keeping up.
	if q.After+1 < h.compacted && (q.Wait <= 0 || q.After < f.ring.from) {
		f.leader.replyUnderLease(id, nil, compacted(q.After+1, h.compacted))
		return
	}
	if q.After < f.ring.from || q.Before != 0 || q.Piece {
		// Skipped revisions are all older than the ring, so check them only here.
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

// fromEngine serves a request from the engine. It first waits until all committed revisions are
// applied, because the engine may not have reached q.After yet.
func (f *feed) fromEngine(id RequestID, q *kv.Changes) {
	h := &f.leader.history
	f.leader.reads.await(id, h.committed, &changesLook{q: q, upTo: h.committed, compacted: h.compacted})
}

func (f *feed) reply(id RequestID, p page) {
	f.leader.partition.sink.Reply(id, f.leader.response(p.answer(f.leader.history.compacted)), nil)
}

func (f *feed) page(q *kv.Changes, seen kv.Revision) page {
	return f.ring.page(q, seen, f.leader.history.committed)
}

// replyWithPage responds with a non-empty page. It first reads from the engine any previous values
// or omitted changes that the request needs.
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

// run responds to the waiting polls for which matching changes have been committed.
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

// waits responds to a poll if possible, and reports whether the poll must keep waiting.
func (f *feed) waits(p *poll) bool {
	committed := f.leader.history.committed
	switch {
	case p.finished:
		return false
	case p.seen >= committed:
		return true
	case p.seen < f.ring.from: // no longer in memory; the client's next request reads the engine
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

// tick responds to the polls whose wait time has elapsed, and empties the ring if the feed is idle.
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
		f.lastRequest = 0
		f.previous = false
		f.ring = ring{from: f.leader.history.committed}
	}
}

// Canceled marks the poll as finished, so that the feed drops it.
func (p *poll) Canceled(*lead.Ticket) { p.finished = true }

// Expired responds to a timed-out poll with an empty page instead of an error.
func (p *poll) Expired(t *lead.Ticket) {
	p.finished = true
	p.in.reply(t.ID, page{upTo: p.seen})
}

// Deposed returns the NotLeader error for a poll that is waiting when leadership ends.
func (p *poll) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return p.in.leader.partition.notLeader(leader, term)
}
