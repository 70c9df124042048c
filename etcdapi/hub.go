package etcdapi

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// hub asks the store what has changed, once for all watchers of this node, and spreads it to their streams.
//
//	Store ─► poll ─► spread ─► index ─► queues of streams ─► gRPC
//	                   └─► recent: who is a little behind reads that, and who is further behind asks the store
//
// It polls while there are streams or waiting calls. A large revision does not pass through it: the
// store names the span of its keys, and the watchers of that span fall behind (rule R35).
//
// Invariants:
//   - A live watcher has in its stream's queue, or was sent, all that concerns it up to told, in order and once.
//   - recent has all events of the revisions after from, up to told, or one that says where they are omitted.
//   - It never waits for a stream: one whose queue is full has its watchers fall behind.
type hub struct {
	server *Server
	group  *sync.WaitGroup
	stop   context.Context
	health pollHealth
	memory *watchMemory

	queueReads chan struct{} // one element for each read of askForQueue in flight

	mu             sync.Mutex
	streams        map[*watchStream]struct{}
	connections    map[string]*connection // of the streams, by the client's address
	polling        bool
	ready          chan struct{} // closed once told is known
	dispatched     kv.Revision
	live           index
	progressWanted map[*watchStream]kv.Revision // streams that await a progress notification at a revision; see askProgress

	waiters   map[*watcher]struct{} // calls that wait for an event; they are in live too
	previous  int                   // watchers, live or not, that want previous values
	interrupt func()                // cancels the poll in flight, if it lacks previous values

	recent recent

	recentBytesMax, queueBytesMax int
}

const (
	// pollWait is how long the store waits for a change before it says that there was none.
	pollWait = time.Second
	// pollPatience is what an answer may take beyond that.
	pollGrace = time.Second
	// pollRetry is the pause after an error.
	pollRetry = 20 * time.Millisecond
	// recentBytesDefault bounds what is kept for watchers that are a little behind, and queueBytesDefault the events that wait for one
	// client: beyond that its watchers fall behind.
	recentBytesDefault = 32 << 20
	queueBytesDefault  = 4 << 20
)

func newHub(s *Server, stop context.Context) *hub {
	h := &hub{
		server: s, group: &s.group, stop: stop, streams: map[*watchStream]struct{}{}, progressWanted: map[*watchStream]kv.Revision{},
		connections: map[string]*connection{}, waiters: map[*watcher]struct{}{},
		memory: newWatchMemory(s.options.Memory), queueReads: make(chan struct{}, queueReadsMax),
		recentBytesMax: recentBytesDefault, queueBytesMax: queueBytesDefault,
	}
	h.group.Go(func() { h.memory.evictStalled(stop) })
	return h
}

// open takes in a stream.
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

// start begins to poll, under mu.
func (h *hub) start() {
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
	if s.connection.streams--; s.connection.streams == 0 {
		delete(h.connections, s.connection.address)
	}
	delete(h.progressWanted, s)
	for _, w := range s.watchers {
		h.remove(w)
	}
}

// remove ends a watcher of a stream, under mu.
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

// poll asks the store until nobody listens.
func (h *hub) poll() {
	h.health.polled(nil)
	for started := false; h.wanted(); {
		ctx, cancel := context.WithTimeout(h.stop, pollWait+pollGrace)
		var err *kv.Error
		if started {
			err = h.follow(ctx, cancel)
		} else {
			err = h.begin(ctx)
		}
		interrupted := errors.Is(ctx.Err(), context.Canceled)
		cancel()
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
				h.fallBehind() // each watcher finds out whether the error concerns it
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

// permanent reports whether the same read would fail again. A keyspace that is not found is being
// dropped, and its server is closed then.
func permanent(err *kv.Error) bool {
	switch err.Kind {
	case kv.Limit, kv.Invalid, kv.Internal, kv.Corruption, kv.TooNew:
		return true
	}
	return false
}

// fail ends all streams, because the hub cannot begin.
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

// wanted reports whether to go on. Else the next stream begins anew.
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

// begin finds out where to begin.
func (h *hub) begin(ctx context.Context) *kv.Error {
	a, err := h.server.leaderFirst(ctx, &kv.Revised{State: &kv.StateQuery{}})
	if err != nil {
		return err
	}
	h.server.newest.note(a)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dispatched = a.Revised.Revision
	h.recent.restart(h.dispatched)
	for w := range h.waiters {
		if w.next <= h.dispatched {
			h.wake(w)
		}
	}
	close(h.ready)
	return nil
}

// follow asks for what comes next, and spreads it.
func (h *hub) follow(ctx context.Context, interrupt func()) *kv.Error {
	all := kv.Keys{Key: h.server.space.full(nil), End: h.server.space.end}
	q := &kv.Changes{Keys: all, After: h.dispatched, Wait: pollWait, Bounded: h.server.hasPieces()}
	h.mu.Lock()
	if q.Previous, h.interrupt = h.previous > 0, nil; !q.Previous {
		h.interrupt = interrupt
	}
	h.mu.Unlock()
	a, err := h.server.leaderFirst(ctx, &kv.Revised{Changes: q})
	if err != nil {
		return err
	}
	h.server.newest.note(a)
	if a.Revised.Revision <= h.dispatched && h.server.leader.absent.signal().Err() != nil {
		return errNothingNew
	}
	if skips(h.dispatched, a.Revised) {
		return errSkipped
	}
	events := make([]*event, len(a.Revised.Changes))
	for i := range events {
		events[i] = newEvent(&a.Revised.Changes[i])
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dispatched = max(h.dispatched, a.Revised.Revision)
	if omitted := a.Revised.Omitted; omitted != nil {
		events = []*event{{revision: h.dispatched, omitted: omitted}}
		h.skipOmitted(*omitted)
	} else {
		h.dispatch(events, q.Previous)
	}
	if h.recent.add(events, q.Previous, h.recentBytesMax, h.memory) {
		for s := range h.streams {
			s.rewind(h.recent.from)
		}
	}
	for s := range h.progressWanted {
		h.sendProgress(s)
	}
	return nil
}

// hasPieces reports whether every node can send a revision in pieces.
func (s *Server) hasPieces() bool {
	return s.options.Version != nil && s.options.Version() >= kv.VersionPieces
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
	if a.Omitted != nil {
		after++
	}
	return a.Revision > after
}

// spread gives events to those who watch their keys. They are all that there was up to told.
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
			if len(chosen) > 0 && (w.stream == nil || w.previous && !previous || !w.stream.deliver(w, chosen, h.dispatched)) {
				h.leaveBehind(w, chosen[0].revision)
			}
		}
	}
}

// passOver leaves the watchers of a span behind at revision told, whose changes are omitted.
func (h *hub) skipOmitted(span kv.Span) {
	h.eachLive(func(w *watcher) {
		if w.next <= h.dispatched && w.keys.Span().Overlaps(span) {
			h.leaveBehind(w, h.dispatched)
		}
	})
}

// fallBehind makes all watchers read for themselves, since events were missed.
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

// leaveBehind makes a live watcher read for itself, from a revision on.
func (h *hub) leaveBehind(w *watcher, next kv.Revision) {
	if w.stream == nil {
		h.wake(w)
		return
	}
	h.live.remove(w)
	w.next = next
	w.stream.push(&notice{watcher: w, behind: true})
}

// counts says how many there are.
func (h *hub) counts() (streams, watchers, behind int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.streams {
		watchers += len(s.watchers)
	}
	return len(h.streams), watchers, watchers + len(h.waiters) - h.live.count
}

// now is the newest revision that this node knows of: what has it, its clients may have seen.
func (h *hub) now() kv.Revision {
	return max(h.dispatched, kv.Revision(h.server.newest.revision.Load()))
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
			if w.previous {
				if h.previous++; h.interrupt != nil {
					h.interrupt()
				}
			}
			w.stream.created(w, h.now())
			if w.next > h.dispatched {
				h.live.add(w)
			} else {
				w.past = true
				w.stream.push(&notice{watcher: w, behind: true})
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
	h.remove(w)
	w.stream.canceled(w, h.now())
}

// drop ends a watcher without a word; false: the client has ended it. Its id stays taken until then.
func (h *hub) drop(w *watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := !w.gone
	h.remove(w)
	return was
}

// isReady reports whether told is known, under mu.
func (h *hub) isReady() bool {
	select {
	case <-h.ready:
		return true
	default:
		return false
	}
}

// catchUp brings a watcher further that is behind, by what is in memory: these events are the next
// ones, up to a revision, and the claim covers them. Once it has all, it is live. It is false if
// memory lacks what comes next.
func (h *hub) catchUp(w *watcher, c *claim) (events []*event, upTo kv.Revision, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.gone {
		return nil, h.dispatched, true
	}
	if !h.isReady() || uint64(w.next) < h.server.newest.compacted.Load() {
		return nil, 0, false
	}
	if events, upTo, ok = h.recent.read(w, h.dispatched, c.bytes); !ok {
		return nil, 0, false
	}
	if size := sizeOfEvents(events); c.cover(size) != nil {
		w.needs = size
		w.stream.readFor(w)
		return nil, 0, true
	}
	w.next = max(w.next, upTo+1)
	w.quiet = w.quiet && len(events) == 0
	if w.next > h.dispatched {
		h.live.add(w)
		h.sendProgress(w.stream)
	} else {
		w.stream.readFor(w)
	}
	return events, upTo, true
}

// advance notes that the client will hear of all up to a revision, which the store had to be asked
// for. It is false if the watcher has ended.
func (h *hub) advance(w *watcher, upTo kv.Revision, quiet bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.next = upTo + 1
	w.quiet = w.quiet && quiet
	return !w.gone
}
