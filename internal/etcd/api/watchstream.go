package api

import (
	"context"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/kv"
)

// watchStream is the state of one Watch stream.
//
// The sender goroutine sends the queued notices in order. The fetcher goroutine reads and sends the
// events of watchers that are behind, so that those do not delay the live watchers.
//
// Invariant: a watcher is handed to the fetcher through the queue, after all its earlier notices.
// The fetcher holds sending when it makes the watcher live again, so later notices follow the
// fetcher's message.
type watchStream struct {
	server *Server
	outlet
	connection *connection
	ctx        context.Context // done when the stream ends
	cancel     context.CancelFunc
	user       *userCall // nil if the caller is exempt from authorization
	client     *usage.Caller

	watchers map[int64]*watcher // written by receive, under the hub's mu
	nextID   int64              // owned by receive

	sending sync.Mutex // held while sending a message or all its fragments; acquired before the hub's mu
	fetcher sync.WaitGroup
	page    int // size of the next read, in bytes; owned by the fetcher

	mu           sync.Mutex
	change       sync.Cond // signaled when the queue has space or the stream ends
	wake         chan struct{}
	queue        []*notice
	bytes        int    // size of the events in queue
	checkedSteps uint64 // outlet.steps at the last call of rewindIfBlocked
	behind       []*watcher
	fetching     bool
	err          error // the error that terminated the stream
}

// Limits of a stream. While queueNoticesMax notices are queued, no further requests are read from
// the client.
const (
	queueNoticesMax = 4096
	// noticeBytes is the memory overhead of a notice, excluding its events.
	noticeBytes = 256
	// noticeEventsBytesMax keeps messages well below the 4 MiB that gRPC's clients accept by
	// default.
	noticeEventsBytesMax = 2 << 20
)

func newWatchStream(s *Server, g pb.Watch_WatchServer) *watchStream {
	w := &watchStream{
		server:   s,
		outlet:   outlet{grpc: g},
		watchers: map[int64]*watcher{},
		wake:     make(chan struct{}, 1),
		page:     pageBytesMin,
	}
	w.ctx, w.cancel = context.WithCancel(unmetered(g.Context())) // events are metered when they are sent
	w.change.L = &w.mu
	w.user = userCallOf(g.Context())
	w.client = usage.FromContext(g.Context())
	return w
}

// end terminates the stream. Only the first error is kept.
func (s *watchStream) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
	s.cancel()
	s.change.Broadcast()
	s.wakeSender()
}

// wakeSender wakes the sender goroutine. The caller must hold s.mu.
func (s *watchStream) wakeSender() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// hasRoom blocks until the queue has space for the response to another request. It returns false if
// the stream has ended.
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
	return &notice{
		cluster:  o.Cluster,
		member:   uint64(o.Member),
		term:     s.server.newest.term.Load(),
		revision: at,
		id:       id,
	}
}

func (s *watchStream) push(n *notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, n)
	s.wakeSender()
}

// refuse notifies the client that a watcher could not be created.
func (s *watchStream) refuse(reason string) {
	n := s.notice(allWatchers, kv.Revision(s.server.newest.revision.Load()))
	n.created = true
	n.canceled = true
	n.reason = reason
	s.push(n)
}

// created adds a watcher to the stream and queues the confirmation. The caller must hold the hub's
// mu, as for canceled and progressed.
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

// events returns a notice with a watcher's events, which are complete up to revision upTo.
func (s *watchStream) events(w *watcher, events []*event, upTo kv.Revision) *notice {
	n := s.notice(w.id, upTo)
	n.watcher = w
	n.events = events
	n.previous = w.previous
	return n
}

// queuedBytes returns the size of a notice as counted against the hub's queueBytesMax.
func (n *notice) queuedBytes() int {
	if len(n.events) == 0 {
		return 0
	}
	size := noticeBytes
	for _, e := range n.events {
		size += len(e.message)
	}
	return size
}

// deliver queues events for a live watcher, and returns false if the queue is full.
func (s *watchStream) deliver(w *watcher, events []*event, at kv.Revision) bool {
	n := s.events(w, events, at)
	size := n.queuedBytes()
	s.mu.Lock()
	defer s.mu.Unlock()
	// A queue without events takes a notice of any size.
	if s.bytes > 0 && s.bytes+size > s.server.hub.queueBytesMax {
		return false
	}
	w.quiet = false
	s.queue = append(s.queue, n)
	s.bytes += size
	s.wakeSender()
	return true
}

// rewind calls rewindAll if the queue holds events up to revision dropped. The hub has dropped
// those events, so only the queue would keep them in memory. The caller must hold the hub's mu.
func (s *watchStream) rewind(dropped kv.Revision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	holdsDropped := func(n *notice) bool { return len(n.events) > 0 && n.events[0].revision <= dropped }
	if s.bytes <= unchargedBytes || !slices.ContainsFunc(s.queue, holdsDropped) {
		return
	}
	s.rewindAll()
}

// blockedEvery is the interval between calls of rewindIfBlocked. The notices that the hub can queue
// for all streams in twice that time take some tens of MiB.
const blockedEvery = 250 * time.Millisecond

// rewindIfBlocked calls rewindAll if the client has accepted nothing since the last call. The queue
// is not charged to the memory budget, so it may be long only while the client keeps reading. The
// caller must hold the hub's mu.
func (s *watchStream) rewindIfBlocked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	steps := s.steps.Load()
	if steps == s.checkedSteps && s.busy.Load() && s.bytes > unchargedBytes {
		s.rewindAll()
	}
	s.checkedSteps = steps
}

// rewindAll discards all queued events, and makes their watchers fall behind at the first discarded
// revision. The caller must hold the hub's mu and s.mu.
//
// A watcher's first notice in the queue removes it from the index, and sets its position. Its later
// notices, and those of a watcher that is already behind, can only lower the position. Periodic
// progress notifications are dropped, because they may cover discarded events.
func (s *watchStream) rewindAll() {
	h := s.server.hub
	var kept []*notice
	for _, n := range s.queue {
		switch w := n.watcher; {
		case n.created || n.canceled || n.behind:
			kept = append(kept, n)
		case w == nil && n.id == allWatchers: // this progress notification is now premature; request it again
			h.progressWanted[s] = max(h.progressWanted[s], n.revision)
		case w == nil || w.gone:
		case w.group != nil:
			h.live.remove(w)
			w.next = n.events[0].revision
			kept = append(kept, &notice{watcher: w, behind: true})
		default:
			w.next = min(w.next, n.events[0].revision)
		}
	}
	s.queue = kept
	s.bytes = 0
	s.change.Broadcast()
	s.wakeSender()
}

// take dequeues the next notice, or returns nil if the queue is empty.
func (s *watchStream) take() (n *notice, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) > 0 {
		n = s.queue[0]
		s.queue[0] = nil
		s.queue = s.queue[1:]
		s.bytes -= n.queuedBytes()
		s.change.Signal()
	}
	return n, s.err
}

// send is the sender's loop. It sends the queued notices until the stream ends.
func (s *watchStream) send() error {
	ctx := s.grpc.Context()
	quiet := time.NewTimer(s.server.progressEvery())
	defer quiet.Stop()
	for ctx.Err() == nil {
		sent, err := s.sendNext()
		if err != nil {
			return err
		}
		if sent {
			continue
		}
		select {
		case <-s.wake:
		case <-quiet.C:
			s.server.hub.notifyIdleWatchers(s)
			quiet.Reset(s.server.progressEvery())
		case <-ctx.Done():
		}
	}
	return rpctypes.ErrGRPCWatchCanceled
}

// sendNext sends the next queued notice, and returns false if the queue is empty. If the node has
// no memory for the notice, the stream is rewound, and its fetcher waits for memory.
func (s *watchStream) sendNext() (bool, error) {
	s.sending.Lock()
	defer s.sending.Unlock()
	n, err := s.take()
	if n == nil || err != nil {
		return false, err
	}
	if n.behind {
		s.readFor(n.watcher)
		return true, nil
	}
	if size := n.EncodedLen(); size > unchargedBytes {
		h := s.server.hub
		c, err := h.memory.tryClaim(&s.outlet, size)
		if err != nil {
			h.mu.Lock()
			defer h.mu.Unlock()
			s.mu.Lock()
			defer s.mu.Unlock()
			s.queue = slices.Insert(s.queue, 0, n)
			s.rewindAll()
			return true, nil
		}
		defer c.release()
	}
	return true, s.sendSplit(n)
}

// sendSplit sends a notice, in several messages if it is large. It splits only between revisions,
// unless the client has enabled fragments. The caller must hold s.sending.
func (s *watchStream) sendSplit(n *notice) error {
	if err := s.authorizeEvents(n.events); err != nil {
		return err
	}
	if len(n.events) > 0 {
		s.client.SentEvents(s.server.options.Keyspace, n.EncodedLen())
	}
	fragmentBytes := s.server.options.fragmentBytesMax()
	if len(n.events) < 2 || n.EncodedLen() < min(noticeEventsBytesMax, fragmentBytes) {
		return s.sendNotice(n)
	}
	var parts []*notice
	if n.watcher.fragment {
		parts = n.parts(fragmentBytes)
	} else {
		parts = n.byRevisions(noticeEventsBytesMax)
	}
	for _, part := range parts {
		if err := s.sendNotice(part); err != nil {
			return err
		}
	}
	return nil
}
