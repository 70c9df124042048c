package etcdapi

import (
	"context"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

// watchStream is one client's stream of watches.
//
// Invariant: what is in the queue goes out in order. What is read for a watcher that is behind goes out at once, since
// nothing in the queue concerns it then.
type watchStream struct {
	server *Server
	grpc   pb.Watch_WatchServer
	user   *userCall // nil: nothing is checked

	watchers map[int64]*watcher // written by receive, under the hub's mu
	nextID   int64              // receive's

	mu     sync.Mutex
	change sync.Cond // room in the queue, or the end
	wake   chan struct{}
	queue  []*notice
	bytes  int // of the events in it
	behind []*watcher
	err    error // why the stream ends
}

// Bounds of a stream. A client that has so many notices to read cannot ask for more before it does.
const (
	queueNoticesMax = 4096
	// noticeBytes is what a notice takes besides its events.
	noticeBytes = 256
	pageBytes   = 1 << 20
)

func newWatchStream(s *Server, g pb.Watch_WatchServer) *watchStream {
	w := &watchStream{server: s, grpc: g, watchers: map[int64]*watcher{}, wake: make(chan struct{}, 1)}
	w.change.L, w.user = &w.mu, userCallOf(g.Context())
	return w
}

// end ends the stream with an error, unless it has one.
func (s *watchStream) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
	s.change.Broadcast()
	s.rouse()
}

// rouse has send look at what there is. It runs under mu.
func (s *watchStream) rouse() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// hasRoom waits until the queue takes an answer to a further request; false: the stream has ended.
func (s *watchStream) hasRoom() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) >= queueNoticesMax && s.err == nil {
		s.change.Wait()
	}
	return s.err == nil
}

func (s *watchStream) notice(id int64, at kv.Revision) *notice {
	o := &s.server.options
	return &notice{cluster: o.Cluster, member: uint64(o.Member), term: s.server.newest.term.Load(), revision: at, id: id}
}

func (s *watchStream) push(n *notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, n)
	s.rouse()
}

// refuse tells the client that a watcher was not made.
func (s *watchStream) refuse(reason string) {
	n := s.notice(allWatchers, kv.Revision(s.server.newest.revision.Load()))
	n.created, n.canceled, n.reason = true, true, reason
	s.push(n)
}

// created takes in a watcher, and tells the client. It runs under the hub's mu, as those below.
func (s *watchStream) created(w *watcher, at kv.Revision) {
	s.watchers[w.id] = w
	n := s.notice(w.id, at)
	n.created = true
	s.push(n)
}

func (s *watchStream) canceled(w *watcher, at kv.Revision) {
	delete(s.watchers, w.id)
	n := s.notice(w.id, at)
	n.canceled = true
	s.push(n)
}

func (s *watchStream) progressed(id int64, at kv.Revision) { s.push(s.notice(id, at)) }

// deliver queues what a watcher wants of some events. False: there is no room, so it is behind.
func (s *watchStream) deliver(w *watcher, events []*event, at kv.Revision) bool {
	events = w.choose(events)
	if len(events) == 0 {
		return true
	}
	size := noticeBytes
	for _, e := range events {
		size += len(e.message)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes > 0 && s.bytes+size > s.server.hub.queueBytesMax {
		w.next = events[0].revision
		s.behind = append(s.behind, w)
		return false
	}
	w.quiet = false
	n := s.notice(w.id, at)
	n.events, n.previous, n.whole = events, w.previous, !w.fragment
	s.queue = append(s.queue, n)
	s.bytes += size
	s.rouse()
	return true
}

// readFor has send read for a watcher that is behind.
func (s *watchStream) readFor(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.behind = append(s.behind, w)
	s.rouse()
}

// take is all that is to be sent, and one watcher that is behind.
func (s *watchStream) take() (all []*notice, w *watcher, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, s.queue, s.bytes = s.queue, nil, 0
	s.change.Broadcast()
	if len(s.behind) > 0 {
		w, s.behind = s.behind[0], s.behind[1:]
	}
	return all, w, s.err
}

// send sends what there is until the stream ends.
func (s *watchStream) send() error {
	ctx := s.grpc.Context()
	quiet := time.NewTimer(s.server.progressEvery())
	defer quiet.Stop()
	for ctx.Err() == nil {
		all, w, err := s.take()
		if err != nil {
			return err
		}
		for _, n := range all {
			if err := s.say(n); err != nil {
				return err
			}
		}
		if w != nil {
			if err := s.catchUp(ctx, w); err != nil {
				return err
			}
			continue
		}
		if len(all) > 0 {
			continue
		}
		select {
		case <-s.wake:
		case <-quiet.C:
			s.server.hub.tellQuiet(s)
			quiet.Reset(s.server.progressEvery())
		case <-ctx.Done():
		}
	}
	return rpctypes.ErrGRPCWatchCanceled
}

// say sends one notice, or several if the client has agreed to that.
func (s *watchStream) say(n *notice) error {
	if err := s.mayHear(n.events); err != nil {
		return err
	}
	if n.whole {
		return s.grpc.SendMsg(n)
	}
	for _, part := range n.parts(messageBytesMax) {
		if err := s.grpc.SendMsg(part); err != nil {
			return err
		}
	}
	return nil
}

// catchUp tells a watcher that is behind what comes next for it.
func (s *watchStream) catchUp(ctx context.Context, w *watcher) error {
	h := s.server.hub
	if w.past {
		if err := s.learnCompacted(ctx, w); err != nil {
			return s.missed(ctx, w, err)
		}
	}
	events, upTo, ok := h.catchUp(w)
	if !ok {
		var err *kv.Error
		if events, upTo, err = s.read(ctx, w); err != nil {
			return s.missed(ctx, w, err)
		}
		h.advance(w, upTo, len(events) == 0)
		s.readFor(w)
	}
	if len(events) == 0 {
		return nil
	}
	n := s.notice(w.id, upTo)
	n.events, n.previous, n.whole = events, w.previous, !w.fragment
	n.oldest = kv.Revision(s.server.newest.compacted.Load())
	return s.say(n)
}

// learnCompacted finds out up to where the keyspace is compacted, for a watcher that begins in the past, and all others that wait: memory may
// still have what was compacted through another node.
func (s *watchStream) learnCompacted(ctx context.Context, w *watcher) *kv.Error {
	s.mu.Lock()
	others := slices.Clone(s.behind)
	s.mu.Unlock()
	a, err := s.server.leaderFirst(ctx, &kv.Revised{State: &kv.StateQuery{}})
	if err != nil {
		return err
	}
	s.server.newest.note(a)
	w.past = false
	for _, o := range others {
		o.past = false
	}
	return nil
}

// errNothingNew makes a reader of changes pause: a replica without a leader responds at once.
var errNothingNew = kv.Errorf(kv.Unavailable, "this node has no newer revision yet")

// read asks the store for the next page of a watcher.
func (s *watchStream) read(ctx context.Context, w *watcher) (events []*event, upTo kv.Revision, err *kv.Error) {
	q := &kv.Revised{Changes: &kv.Changes{Keys: w.keys, After: w.next - 1, Previous: w.previous, Bytes: pageBytes}}
	a, err := s.server.leaderFirst(ctx, q)
	if err != nil {
		return nil, 0, err
	}
	if a.Revised.Revision < w.next {
		return nil, 0, errNothingNew
	}
	s.server.newest.note(a)
	for i := range a.Revised.Changes {
		if e := newEvent(&a.Revised.Changes[i]); w.wants(e) {
			events = append(events, e)
		}
	}
	return events, a.Revised.Revision, nil
}

// missed does what follows when the next page of a watcher cannot be read: it ends if that is compacted.
func (s *watchStream) missed(ctx context.Context, w *watcher, err *kv.Error) error {
	if err.Kind == kv.Denied {
		return status(err)
	}
	if err.Kind == kv.TooOld {
		if s.server.hub.drop(w) {
			n := s.notice(w.id, kv.Revision(s.server.newest.revision.Load()))
			n.canceled, n.compacted = true, kv.Revision(err.Oldest)
			return s.say(n)
		}
		return nil
	}
	const again = 100 * time.Millisecond
	s.readFor(w)
	sleep(ctx, again)
	return nil
}
