package partition

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// feeds serves change feed requests. Each one is an ordinary read at a timestamp and waits for the
// same in-flight writes, which guarantees that no change can later appear at or below the
// response's timestamp (rule W1). Recent writes are tracked in memory, so that most requests need
// not search the engine. A long-polling request waits here for a change before it becomes a read.
type feeds struct {
	*services
	reads       *reads
	recent      recentWrites
	waiting     []*waitingFeed // in arrival order
	tracking    bool           // whether applied writes are being recorded in recent
	lastRequest kv.Instant     // arrival time of the latest request
}

// feedRetention is how long a write is tracked for feeds, and how long tracking continues after the
// last feed request. Consumers that keep up need less. Even if all of a node's partitions have
// feeds, the node tracks only the writes of this period, regardless of the number of partitions.
const feedRetention = 10 * time.Second

// waitingFeed is a feed request that is waiting for a change.
type waitingFeed struct {
	in     *feeds
	ticket lead.Ticket
	req    *kv.Request
	until  kv.Instant
}

func (fs *feeds) admit(id RequestID, req *kv.Request) {
	if err := fs.limits().CheckScan(req.Scan); err != nil {
		fs.sink.Reply(id, nil, err)
		return
	}
	fs.lastRequest = fs.sink.Now()
	if !fs.tracking {
		fs.tracking = true
		fs.timestamps.request(fs)
	}
	f := req.Scan.Feed
	// A request may wait only if the tracked writes show that there is nothing to deliver yet. If
	// they do not reach back to f.After, only the engine can tell.
	if f.Wait <= 0 || !fs.recent.covers(f.After) || fs.recent.any(req.Scan.Span, f.After) {
		fs.read(id, req)
		return
	}
	w := &waitingFeed{in: fs, req: req, until: fs.lastRequest.Add(min(f.Wait, kv.FeedWaitMax))}
	fs.requests.Add(&w.ticket, id, w)
	fs.waiting = append(fs.waiting, w)
}

// timestampReceived receives the timestamp that was requested when write tracking began. Every
// untracked version in the engine is below it, so fs.recent is complete above it.
func (fs *feeds) timestampReceived(t kv.Timestamp) { fs.recent.from(t) }

// read starts the read for a feed request. Unless the request specifies a timestamp, any already
// allocated timestamp that advances the feed will do.
func (fs *feeds) read(id RequestID, req *kv.Request) {
	q := req.Scan
	r := &read{in: fs.reads, at: q.Timestamp, task: view.Task{Scan: q, Timer: fs.newTimer(req.Trace)}}
	if observed := fs.sink.Observed(); r.at == 0 && observed > q.Feed.After {
		r.at = observed
	}
	if r.at == 0 {
		fs.reads.requestTimestamp(r, id)
		return
	}
	fs.reads.readAt(r, id, 0)
}

// complete attaches the tracked writes to a feed's read task, so that the task need not search the
// engine. At this point, every write that the read must see is either applied or listed in
// t.Candidates.
func (fs *feeds) complete(t *view.Task) {
	f := t.Scan.Feed
	if !fs.recent.covers(f.After) {
		return
	}
	t.Recent = fs.recent.in(t.Scan.Span, f.After, t.At)
	if len(t.Recent.Writes)+len(t.Candidates) == 0 {
		t.Known = &view.Result{Response: &kv.Response{Timestamp: t.Recent.Complete, Term: t.Term, Observed: t.Observed}}
	}
}

// committed resumes the feed requests that wait for a key that the transaction wrote. The writes
// need not be applied yet, because the resulting reads wait for that.
func (fs *feeds) committed(g *txn.Guard, at kv.Timestamp) {
	if len(fs.waiting) == 0 {
		return
	}
	fs.waiting = slices.DeleteFunc(fs.waiting, func(w *waitingFeed) bool {
		watched := func(l txn.Latch) bool {
			return l.Mode != txn.Shared && w.req.Scan.Span.Contains(l.Span.Start.At(at))
		}
		if at <= w.req.Scan.Feed.After || !slices.ContainsFunc(g.Latches, watched) {
			return false
		}
		w.resume()
		return true
	})
}

// applied records a transaction's applied writes in fs.recent, and resumes the feed requests that
// wait for them.
func (fs *feeds) applied(g *txn.Guard, at kv.Timestamp) {
	if !fs.tracking || at == 0 {
		return
	}
	for i := range g.Latches {
		if l := &g.Latches[i]; l.Mode != txn.Shared {
			fs.recent.add(at, l.Span.Start.At(at))
		}
	}
	fs.committed(g, at)
}

// resume turns a waiting feed request into a read.
func (w *waitingFeed) resume() {
	w.in.requests.Remove(&w.ticket)
	w.in.read(w.ticket.ID, w.req)
}

// tick resumes the feed requests whose wait time has elapsed, evicts old writes, and stops tracking
// if no feed is active.
func (fs *feeds) tick() {
	now := fs.sink.Now()
	fs.waiting = slices.DeleteFunc(fs.waiting, func(w *waitingFeed) bool {
		if w.until > now {
			return false
		}
		w.resume()
		return true
	})
	// While since is 0, the timestamp request from admit is in flight. Tracking must not stop then,
	// or its response would declare a list complete that nobody fills.
	if fs.tracking && fs.recent.since != 0 && len(fs.waiting) == 0 && now >= fs.lastRequest.Add(feedRetention) {
		fs.tracking = false
		fs.recent = recentWrites{}
	}
	if old := fs.sink.Observed().UnixMillis() - feedRetention.Milliseconds(); old > 0 {
		fs.recent.forget(kv.MakeTimestamp(old, 0))
	}
}

func (w *waitingFeed) Canceled(*lead.Ticket) {
	w.in.waiting = slices.DeleteFunc(w.in.waiting, func(x *waitingFeed) bool { return x == w })
}

// Expired fails a feed request that has waited longer than Options.WaitMax.
func (w *waitingFeed) Expired(t *lead.Ticket) {
	w.Canceled(t)
	w.in.sink.Reply(t.ID, nil, w.in.waitedTooLong())
}

func (w *waitingFeed) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return w.in.partition.notLeader(leader, term)
}
