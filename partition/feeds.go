package partition

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// feeds are the scans of changes. Each is a read at a timestamp like any other, with all that it awaits: that is why nothing below
// its answer's timestamp can follow (rule W1). What has changed lately is remembered, so that most need not search the engine; and one
// that may wait for a change does so here, before it is a read.
type feeds struct {
	*services
	reads   *reads
	recent  recentWrites
	waiting []*waitingFeed // in the order of arrival
	on      bool           // recent is kept
	asked   kv.Instant     // when the newest came
}

// feedsForgotten is how long a version is remembered for feeds, and after how long without a feed none is. Those that keep up ask for
// less: so a node whose partitions are all followed has what was written in that time in memory, however many they are.
const feedRetention = 10 * time.Second

// waitingFeed is a feed that waits for a change.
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
	fs.asked = fs.sink.Now()
	if !fs.on {
		fs.on = true
		fs.timestamps.draw(fs)
	}
	f := req.Scan.Feed
	if f.Wait <= 0 || !fs.recent.covers(f.After) || fs.recent.any(req.Scan.Span, f.After) {
		fs.read(id, req)
		return
	}
	w := &waitingFeed{in: fs, req: req, until: fs.asked.Add(min(f.Wait, kv.FeedWaitMax))}
	fs.requests.Add(&w.ticket, id, w)
	fs.waiting = append(fs.waiting, w)
}

// drawn tells from when on everything is noted: what was in the engine when the timestamp was asked for is below it.
func (fs *feeds) drawn(t kv.Timestamp) { fs.recent.from(t) }

// read makes the read of a feed. Any timestamp will do that was drawn, if only it brings the feed on.
func (fs *feeds) read(id RequestID, req *kv.Request) {
	q := req.Scan
	r := &read{in: fs.reads, at: q.Timestamp, task: view.Task{Scan: q, Timer: fs.newTimer(req.Trace)}}
	if heard := fs.sink.Heard(); r.at == 0 && heard > q.Feed.After {
		r.at = heard
	}
	if r.at == 0 {
		fs.reads.requestTimestamp(r, id)
		return
	}
	fs.reads.readAt(r, id, 0)
}

// complete says to a read that is about to be made what it need not search for. All that it must see is applied, or a candidate.
func (fs *feeds) complete(t *view.Task) {
	f := t.Scan.Feed
	if !fs.recent.covers(f.After) {
		return
	}
	t.Recent = fs.recent.in(t.Scan.Span, f.After, t.At)
	if len(t.Recent.Writes)+len(t.Candidates) == 0 {
		t.Known = &view.Result{Response: &kv.Response{Timestamp: t.Recent.Complete, Term: t.Term, Heard: t.Heard}}
	}
}

// committed has those go on that wait for what a transaction has written. It need not be applied: their reads wait for that.
func (fs *feeds) committed(g *txn.Guard, at kv.Timestamp) {
	if len(fs.waiting) == 0 {
		return
	}
	fs.waiting = slices.DeleteFunc(fs.waiting, func(w *waitingFeed) bool {
		if at <= w.req.Scan.Feed.After || !slices.ContainsFunc(g.Latches, func(l txn.Latch) bool { return l.Mode != txn.Shared && w.req.Scan.Span.Contains(l.Span.Start) }) {
			return false
		}
		w.resume()
		return true
	})
}

// applied notes what a transaction has written.
func (fs *feeds) applied(g *txn.Guard, at kv.Timestamp) {
	if !fs.on || at == 0 {
		return
	}
	for i := range g.Latches {
		if l := &g.Latches[i]; l.Mode != txn.Shared {
			fs.recent.add(at, l.Span.Start)
		}
	}
	fs.committed(g, at)
}

// goOn makes a read of a feed that has waited.
func (w *waitingFeed) resume() {
	w.in.requests.Remove(&w.ticket)
	w.in.read(w.ticket.ID, w.req)
}

// tick answers those who have waited long enough, and forgets what nobody asks for.
func (fs *feeds) tick() {
	now := fs.sink.Now()
	fs.waiting = slices.DeleteFunc(fs.waiting, func(w *waitingFeed) bool {
		if w.until > now {
			return false
		}
		w.resume()
		return true
	})
	if fs.on && fs.recent.since != 0 && len(fs.waiting) == 0 && now >= fs.asked.Add(feedRetention) {
		fs.on, fs.recent = false, recentWrites{}
	}
	if old := fs.sink.Heard().UnixMillis() - feedRetention.Milliseconds(); old > 0 {
		fs.recent.forget(kv.MakeTimestamp(old, 0))
	}
}

func (w *waitingFeed) Canceled(*lead.Ticket) {
	w.in.waiting = slices.DeleteFunc(w.in.waiting, func(x *waitingFeed) bool { return x == w })
}

// Expired answers one that waits for longer than anything may.
func (w *waitingFeed) Expired(t *lead.Ticket) {
	w.Canceled(t)
	w.in.sink.Reply(t.ID, nil, w.in.waitedTooLong())
}

func (w *waitingFeed) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return w.in.partition.notLeader(leader, term)
}
