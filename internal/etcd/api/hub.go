package api

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// hub polls the store for changes on behalf of all watchers on this node, and dispatches the events
// to their streams.
//
//	Store ─► poll ─► dispatch ─► index ─► stream queues ─► gRPC
//	                    └─► recent
//
// A watcher that is slightly behind catches up from recent. One that is further behind reads from
// the store.
//
// The hub polls only while there are streams or waiting calls. Large revisions bypass it: the store
// returns just the span of their keys, and the watchers of that span fall behind (rule R35).
//
// Invariants:
//
//   - For a live watcher, every matching event up to revision dispatched has been queued or sent,
//     in order and exactly once.
//   - recent holds all events of the revisions in (recent.from, dispatched], with a placeholder for
//     each omitted revision.
//   - The hub never blocks on a stream. If a stream's queue is full, its watchers fall behind.
type hub struct {
	server *Server
	group  *sync.WaitGroup
	stop   context.Context
	health pollHealth
	memory *watchMemory

	queueReads chan struct{} // semaphore for readQueue calls in flight

	mu             sync.Mutex
	streams        map[*watchStream]struct{}
	checkedStreams time.Time              // when the streams were last checked for blocked senders
	connections    map[string]*connection // connections with watch streams, by client address
	polling        bool
	ready          chan struct{} // closed once dispatched is initialized
	dispatched     kv.Revision
	live           index
	progressWanted map[*watchStream]kv.Revision // streams that await a progress notification, and its minimum revision

	waiters   map[*watcher]struct{} // calls that wait for an event; also indexed in live
	previous  int                   // number of watchers, live or behind, that requested previous values
	interrupt func()                // cancels the poll in flight; nil if that poll already fetches previous values

	recent recent

	recentBytesMax, queueBytesMax int
}

const (
	// pollWait is how long the store waits for a change before it returns an empty response.
	pollWait = time.Second
	// pollGrace is added to pollWait to give the shortest timeout of a poll.
	pollGrace = time.Second
	// pollRetry is the delay before a retry after an error.
	pollRetry = 20 * time.Millisecond
	// recentBytesDefault bounds the events that are kept for watchers that are slightly behind.
	// queueBytesDefault bounds the events queued for one stream, beyond which its watchers fall
	// behind.
	recentBytesDefault = 32 << 20
	queueBytesDefault  = 4 << 20
)

func newHub(s *Server, stop context.Context) *hub {
	return &hub{
		server:         s,
		group:          &s.group,
		stop:           stop,
		streams:        map[*watchStream]struct{}{},
		progressWanted: map[*watchStream]kv.Revision{},
		connections:    map[string]*connection{},
		waiters:        map[*watcher]struct{}{},
		memory:         newWatchMemory(s.options.Memory),
		queueReads:     make(chan struct{}, queueReadsMax),
		recentBytesMax: recentBytesDefault,
		queueBytesMax:  queueBytesDefault,
	}
}

// open registers a stream.
func (h *hub) open(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streams[s] = struct{}{}
	address := clientAddress(s.ctx)
	if h.connections[address] == nil {
		h.connections[address] = &connection{address: address, reads: make(chan struct{}, connectionReadsMax)}
	}
	s.connection = h.connections[address]
	s.connection.streams++
	h.start()
}

// start starts the polling goroutine unless it is running. The caller must hold h.mu.
func (h *hub) start() {
	if !h.polling && h.stop.Err() == nil {
		h.polling = true
		h.ready = make(chan struct{})
		h.group.Go(h.poll)
	}
}

// close unregisters a stream and its watchers.
func (h *hub) close(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.streams, s)
	s.connection.streams--
	if s.connection.streams == 0 {
		delete(h.connections, s.connection.address)
	}
	delete(h.progressWanted, s)
	for _, w := range s.watchers {
		h.remove(w)
	}
}

// remove terminates a stream's watcher and releases its memory. The caller must hold h.mu.
func (h *hub) remove(w *watcher) {
	if w.gone {
		return
	}
	w.gone = true
	w.release()
	h.live.remove(w)
	if w.previous {
		h.previous--
	}
}

// poll requests changes from the store until no streams or waiting calls remain.
func (h *hub) poll() {
	h.health.polled(nil)
	var timeout pageTimeout
	for started := false; h.wanted(); {
		ctx, cancel := timeout.begin(h.stop, pollWait+pollGrace)
		var err *kv.Error
		if started {
			err = h.follow(ctx, cancel)
		} else {
			err = h.begin(ctx)
		}
		interrupted := errors.Is(ctx.Err(), context.Canceled)
		cancel()
		timeout.end(err)
		h.health.polled(err)
		switch {
		case err == nil:
			started = true
		case interrupted:
		case started && err.Kind == kv.TooOld: // the next revision is compacted
			h.fallBehind()
			started = false
		case permanent(err):
			if started {
				h.fallBehind() // each watcher's own read shows whether the error affects it
			} else {
				h.fail(err)
			}
			started = false
			fallthrough
		default:
			sleep(h.stop, pollRetry)
		}
	}
}

// permanent reports whether retrying a read would fail with the same error. NotFound is not
// included: it means that the keyspace is being dropped, and the server is then closed anyway.
func permanent(err *kv.Error) bool {
	switch err.Kind {
	case kv.Limit, kv.Invalid, kv.Internal, kv.Corruption, kv.TooNew:
		return true
	}
	return false
}

// fail terminates all streams and wakes all waiting calls. It is called if polling cannot start.
func (h *hub) fail(err *kv.Error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.streams {
		s.end(status(err))
	}
	for w := range h.waiters {
		h.wake(w)
	}
}

// wanted reports whether polling should continue. If not, it resets the hub, so that the next
// stream starts polling again. The decision and the reset share one lock, so a stream that opens
// now either keeps this goroutine polling or starts the next.
func (h *hub) wanted() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.streams)+len(h.waiters) > 0 && h.stop.Err() == nil {
		return true
	}
	h.polling = false
	h.recent.restart(h.dispatched)
	h.health.stopped()
	return false
}

// begin reads the current revision, from which polling starts.
func (h *hub) begin(ctx context.Context) *kv.Error {
	a, err := h.server.leaderFirst(ctx, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if err != nil {
		return err
	}
	h.server.newest.note(a)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dispatched = a.Revisioned.Revision
	h.recent.restart(h.dispatched)
	for w := range h.waiters {
		if w.next <= h.dispatched {
			h.wake(w)
		}
	}
	close(h.ready)
	return nil
}

// follow polls once for the changes after h.dispatched, and dispatches them.
//
// It reads h.dispatched without the lock, because only the polling goroutine writes it. Previous
// values are fetched only while some watcher wants them, and the first such watcher interrupts a
// poll that lacks them.
func (h *hub) follow(ctx context.Context, interrupt func()) *kv.Error {
	all := kv.Keys{Key: h.server.space.full(nil), End: h.server.space.end}
	q := kv.Changes{Keys: all, After: h.dispatched, Wait: pollWait, Bounded: true}
	h.mu.Lock()
	q.Previous = h.previous > 0
	h.interrupt = nil
	if !q.Previous {
		h.interrupt = interrupt
	}
	h.mu.Unlock()
	a, err := h.server.leaderFirst(ctx, &kv.RevisionedRequest{Changes: &q})
	if err != nil {
		return err
	}
	h.server.newest.note(a)
	if a.Revisioned.Revision <= h.dispatched && h.server.leader.absent.signal().Err() != nil {
		return errNothingNew
	}
	if skips(h.dispatched, a.Revisioned) {
		return errSkipped
	}
	events := make([]*event, len(a.Revisioned.Changes))
	for i := range events {
		events[i] = newEvent(&a.Revisioned.Changes[i])
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dispatched = max(h.dispatched, a.Revisioned.Revision)
	if omitted := a.Revisioned.Omitted; omitted != nil {
		events = []*event{{revision: h.dispatched, omitted: omitted}}
		h.skipOmitted(*omitted)
	} else {
		h.dispatch(events, q.Previous)
	}
	shrunk := h.recent.add(events, q.Previous, h.recentBytesMax, h.memory)
	if shrunk {
		for s := range h.streams {
			s.rewind(h.recent.from)
		}
	}
	if time.Since(h.checkedStreams) >= blockedEvery {
		h.checkedStreams = time.Now()
		for s := range h.streams {
			s.rewindIfBlocked()
		}
	}
	for s := range h.progressWanted {
		h.sendProgress(s)
	}
	return nil
}

// errSkipped makes the hub restart after a gap in the revisions. Its watchers then read from the
// store individually, and the store rejects those that start inside the gap (rule R30).
var errSkipped = kv.Errorf(kv.TooOld, "the keyspace has skipped revisions")

// skips reports whether any revision is missing from a, which holds the changes of all keys after
// the given revision. Every revision has at least one change (rule R2), so only a jump leaves one
// out.
func skips(after kv.Revision, a *kv.RevisedAnswer) bool {
	for i := range a.Changes {
		r := a.Changes[i].ModRevision
		if r > after+1 {
			return true
		}
		after = r
	}
	if a.Omitted != nil {
		after++
	}
	return a.Revision > after
}

// dispatch queues events for the live watchers of their keys. The events must be complete up to
// h.dispatched.
func (h *hub) dispatch(events []*event, previous bool) {
	var touched []*group
	for _, e := range events {
		h.live.each(e.key, func(g *group) {
			if len(g.events) == 0 {
				touched = append(touched, g)
			}
			g.events = append(g.events, e)
		})
	}
	for _, g := range touched {
		found := g.events
		g.events = nil
		for w := range g.watchers {
			chosen := w.choose(found)
			if len(chosen) == 0 {
				continue
			}
			delivered := false
			// A watcher that wants previous values may have arrived after the poll began without
			// them. It falls behind, and reads these events itself.
			if w.stream != nil && (previous || !w.previous) {
				delivered = w.stream.deliver(w, chosen, h.dispatched)
			}
			if !delivered {
				h.leaveBehind(w, chosen[0].revision)
			}
		}
	}
}

// skipOmitted makes the watchers of a span fall behind at revision h.dispatched, whose changes the
// store omitted.
func (h *hub) skipOmitted(span kv.Span) {
	h.eachLive(func(w *watcher) {
		if w.next <= h.dispatched && w.keys.Span().Overlaps(span) {
			h.leaveBehind(w, h.dispatched)
		}
	})
}

// fallBehind makes all live watchers catch up individually, because the hub has missed events.
func (h *hub) fallBehind() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ready = make(chan struct{})
	h.recent.restart(h.dispatched)
	h.eachLive(func(w *watcher) { h.leaveBehind(w, max(w.next, h.dispatched+1)) })
}

func (h *hub) eachLive(f func(*watcher)) {
	for s := range h.streams {
		for _, w := range s.watchers {
			if w.group != nil {
				f(w)
			}
		}
	}
	for w := range h.waiters {
		f(w)
	}
}

// leaveBehind makes a live watcher catch up individually, starting at revision next. A waiting call
// is woken instead.
func (h *hub) leaveBehind(w *watcher, next kv.Revision) {
	if w.stream == nil {
		h.wake(w)
		return
	}
	h.live.remove(w)
	w.next = next
	w.stream.push(&notice{watcher: w, behind: true})
}

// counts returns the numbers of streams, of watchers, and of watchers that are behind.
func (h *hub) counts() (streams, watchers, behind int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.streams {
		watchers += len(s.watchers)
	}
	return len(h.streams), watchers, watchers + len(h.waiters) - h.live.count
}

// now returns the newest revision known to this node, which its clients may already have seen.
func (h *hub) now() kv.Revision {
	return max(h.dispatched, kv.Revision(h.server.newest.revision.Load()))
}
