package etcdapi

import (
	"context"
	"sort"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// hub asks the store what has changed, once for all watchers of this node, and spreads it to their streams.
//
//	Store ─► poll ─► spread ─► index ─► queues of streams ─► gRPC
//	                   └─► recent: who is a little behind reads that, and who is further behind asks the store
//
// It polls while there are streams.
//
// Invariants:
//   - A live watcher has in its stream's queue, or was sent, all that concerns it up to told, in order and once.
//   - recent has all events of the revisions after from, up to told.
//   - It never waits for a stream: one whose queue is full has its watchers fall behind.
type hub struct {
	server *Server
	group  *sync.WaitGroup
	stop   context.Context
	health pollHealth

	mu      sync.Mutex
	streams map[*watchStream]struct{}
	polling bool
	ready   chan struct{} // closed once told is known
	told    kv.Revision
	live    index
	asking  map[*watchStream]kv.Revision // who is to hear that this revision has come, see askProgress

	recent []*event
	from   kv.Revision
	bytes  int // of recent

	recentBytesMax, queueBytesMax int
}

const (
	// pollWait is how long the store waits for a change before it says that there was none.
	pollWait = time.Second
	// pollPatience is what an answer may take beyond that.
	pollPatience = time.Second
	// pollRetry is the pause after an error.
	pollRetry = 20 * time.Millisecond
	// recentBytesDefault bounds what is kept for watchers that are a little behind, and queueBytesDefault the events that wait for one
	// client: beyond that its watchers fall behind.
	recentBytesDefault = 32 << 20
	queueBytesDefault  = 4 << 20
	// joinEventsMax bounds the events that one watcher looks through at a time: all others wait meanwhile.
	joinEventsMax = 10_000
)

func newHub(s *Server, stop context.Context) *hub {
	return &hub{
		server: s, group: &s.group, stop: stop, streams: map[*watchStream]struct{}{}, asking: map[*watchStream]kv.Revision{},
		recentBytesMax: recentBytesDefault, queueBytesMax: queueBytesDefault,
	}
}

// open takes in a stream.
func (h *hub) open(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streams[s] = struct{}{}
	if !h.polling && h.stop.Err() == nil {
		h.polling, h.ready = true, make(chan struct{})
		h.group.Go(h.poll)
	}
}

// close forgets a stream with its watchers.
func (h *hub) close(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.streams, s)
	delete(h.asking, s)
	for _, w := range s.watchers {
		w.gone = true
		h.live.remove(w)
	}
}

// poll asks the store until there are no streams.
func (h *hub) poll() {
	h.health.polled(nil)
	for started := false; h.wanted(); {
		ctx, cancel := context.WithTimeout(h.stop, pollWait+pollPatience)
		var err *kv.Error
		if started {
			err = h.follow(ctx)
		} else {
			err = h.begin(ctx)
		}
		cancel()
		h.health.polled(err)
		switch {
		case err == nil:
			started = true
		case err.Kind == kv.TooOld: // what was to come next is compacted
			h.fallBehind()
			started = false
		default:
			sleep(h.stop, pollRetry)
		}
	}
}

// wanted reports whether to go on. Else the next stream begins anew.
func (h *hub) wanted() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.streams) > 0 && h.stop.Err() == nil {
		return true
	}
	h.polling, h.recent, h.bytes = false, nil, 0
	h.health.stopped()
	return false
}

// begin finds out where to begin.
func (h *hub) begin(ctx context.Context) *kv.Error {
	a, err := h.server.leaderFirst(ctx, &kv.Revised{State: &kv.StateQuery{}})
	if err != nil {
		return err
	}
	h.server.newest.note(a)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.told, h.from = a.Revised.Revision, a.Revised.Revision
	close(h.ready)
	return nil
}

// follow asks for what comes next, and spreads it.
func (h *hub) follow(ctx context.Context) *kv.Error {
	all := kv.Keys{Key: h.server.space.full(nil), End: h.server.space.end}
	a, err := h.server.leaderFirst(ctx, &kv.Revised{Changes: &kv.Changes{Keys: all, After: h.told, Previous: true, Wait: pollWait}})
	if err != nil {
		return err
	}
	h.server.newest.note(a)
	if a.Revised.Revision <= h.told && h.server.leader.absent.signal().Err() != nil {
		return errNothingNew
	}
	if skips(h.told, a.Revised) {
		return errSkipped
	}
	events := make([]*event, len(a.Revised.Changes))
	for i := range events {
		events[i] = newEvent(&a.Revised.Changes[i])
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.spread(events, a.Revised.Revision)
	return nil
}

// errSkipped makes the hub start again behind a gap in the revisions. Its watchers then ask the store
// themselves, which refuses those that start in the gap (rule R30).
var errSkipped = kv.Errorf(kv.TooOld, "the keyspace has skipped revisions")

// skips reports whether the changes of all keys after a revision leave a revision out.
func skips(after kv.Revision, a *kv.RevisedAnswer) bool {
	for i := range a.Changes {
		r := a.Changes[i].ModRevision
		if r > after+1 {
			return true
		}
		after = r
	}
	return a.Revision > after
}

// spread gives events to those who watch their keys. They are all that there was up to a revision.
func (h *hub) spread(events []*event, upTo kv.Revision) {
	h.told = max(h.told, upTo)
	var touched []*group
	for _, e := range events {
		h.bytes += e.size()
		h.live.each(e.key, func(g *group) {
			if len(g.events) == 0 {
				touched = append(touched, g)
			}
			g.events = append(g.events, e)
		})
	}
	h.recent = append(h.recent, events...)
	h.forget()
	for _, g := range touched {
		found := g.events
		g.events = nil
		for w := range g.watchers {
			if !w.stream.deliver(w, found, h.told) {
				h.live.remove(w)
			}
		}
	}
	for s := range h.asking {
		h.tellProgress(s)
	}
}

// forget drops the oldest of the recent events if there are too many. A revision goes whole.
func (h *hub) forget() {
	n := 0
	for n < len(h.recent) && (h.bytes > h.recentBytesMax || h.recent[n].revision == h.from) {
		h.bytes -= h.recent[n].size()
		h.from = h.recent[n].revision
		n++
	}
	if n > 0 {
		clear(h.recent[:n])
		h.recent = h.recent[n:]
	}
}

// fallBehind makes all watchers read for themselves, since events were missed.
func (h *hub) fallBehind() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ready, h.recent, h.bytes = make(chan struct{}), nil, 0
	for s := range h.streams {
		for _, w := range s.watchers {
			if w.group != nil {
				h.live.remove(w)
				w.next = max(w.next, h.told+1)
				s.readFor(w)
			}
		}
	}
}

// counts says how many there are.
func (h *hub) counts() (streams, watchers, behind int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.streams {
		watchers += len(s.watchers)
	}
	return len(h.streams), watchers, watchers - h.live.count
}

// now is the newest revision that this node knows of: what has it, its clients may have seen.
func (h *hub) now() kv.Revision {
	return max(h.told, kv.Revision(h.server.newest.revision.Load()))
}

// admit takes in a watcher, whose stream tells the client so before anything else. It waits until the hub knows where it is.
func (h *hub) admit(ctx context.Context, w *watcher) bool {
	for {
		h.mu.Lock()
		ready := h.ready
		select {
		case <-ready:
			defer h.mu.Unlock()
			if _, open := h.streams[w.stream]; !open {
				return false
			}
			w.next = w.start
			if w.start == 0 {
				w.next = h.now() + 1
			}
			w.stream.created(w, h.now())
			if w.next > h.told {
				h.live.add(w)
			} else {
				w.past = true
				w.stream.readFor(w)
			}
			return true
		default:
		}
		h.mu.Unlock()
		select {
		case <-ready:
		case <-ctx.Done():
			return false
		}
	}
}

// leave forgets a watcher.
func (h *hub) leave(w *watcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.gone = true
	h.live.remove(w)
	w.stream.canceled(w, h.now())
}

// drop ends a watcher without a word; false: the client has ended it. Its id stays taken until then.
func (h *hub) drop(w *watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := !w.gone
	w.gone = true
	return was
}

// catchUp brings a watcher further that is behind, by what is in memory: these events are the next ones, up to a revision. Once it has all, it
// is live. It is false if memory does not reach back far enough.
func (h *hub) catchUp(w *watcher) (events []*event, upTo kv.Revision, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.gone {
		return nil, h.told, true
	}
	select {
	case <-h.ready:
	default:
		return nil, 0, false
	}
	if w.next <= h.from || uint64(w.next) < h.server.newest.compacted.Load() {
		return nil, 0, false
	}
	span, upTo := w.keys.Span(), h.told
	first := sort.Search(len(h.recent), func(i int) bool { return h.recent[i].revision >= w.next })
	for i, e := range h.recent[first:] {
		if i >= joinEventsMax && e.revision != h.recent[first+i-1].revision {
			upTo = e.revision - 1
			break
		}
		if span.Contains(e.key) && w.wants(e) {
			events = append(events, e)
		}
	}
	w.next = max(w.next, upTo+1)
	w.quiet = w.quiet && len(events) == 0
	if w.next > h.told {
		h.live.add(w)
		h.tellProgress(w.stream)
	} else {
		w.stream.readFor(w)
	}
	return events, upTo, true
}

// advance notes that the client has heard of all up to a revision, which the store had to be asked for.
func (h *hub) advance(w *watcher, upTo kv.Revision, quiet bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.next = upTo + 1
	w.quiet = w.quiet && quiet
}

// askProgress has a stream told how far all its watchers are, once they are as far as this node's clients may have seen.
func (h *hub) askProgress(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, open := h.streams[s]; open {
		h.asking[s] = max(h.asking[s], h.now())
		h.tellProgress(s)
	}
}

// tellProgress answers a stream that has asked, if it is time.
func (h *hub) tellProgress(s *watchStream) {
	want, ok := h.asking[s]
	switch {
	case len(s.watchers) == 0:
		delete(h.asking, s)
		return
	case !ok || h.told < want:
		return
	}
	for _, w := range s.watchers {
		switch {
		case w.gone:
		case w.start > want: // the client has asked for what is still to come: as in etcd there is no answer
			delete(h.asking, s)
			return
		case w.group == nil:
			return
		case w.next > h.told+1: // it has read ahead of the hub, and must not be told an older revision
			return
		}
	}
	delete(h.asking, s)
	s.progressed(allWatchers, h.told)
}

// tellQuiet tells those watchers of a stream how far they are that want it, and have heard nothing for a round.
func (h *hub) tellQuiet(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range s.watchers {
		if w.progress && w.quiet && w.group != nil && w.next <= h.told+1 {
			s.progressed(w.id, h.told)
		}
		w.quiet = true
	}
}
