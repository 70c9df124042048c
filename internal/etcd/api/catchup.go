package api

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

const (
	// A stream's page size starts at pageBytesMin and doubles with each message that the client
	// accepts, so that a client that never reads ties up little memory.
	pageBytesMin = 64 << 10
	pageBytesMax = 1 << 20
	// fragmentsBytes is how much of a large revision is buffered before it is sent in fragments. A
	// revision up to this size keeps its events in transaction order.
	fragmentsBytes = 8 << 20
	// yieldsMax is how many times a watcher yields to the other watchers of its stream before it
	// reads a large revision. That is enough for a watcher that the revision does not affect to
	// become live again.
	yieldsMax = 4
	// fetchRetry is the delay before a retry after a transient error.
	fetchRetry = 100 * time.Millisecond
)

// connection holds the state shared by the watch streams of one client connection.
type connection struct {
	address string
	streams int           // guarded by the hub's mu
	reads   chan struct{} // semaphore for history reads in flight
}

// connectionReadsMax bounds the concurrent history reads of one connection. It is low because such
// a read may scan all keys of its watcher, while other clients' listings queue behind it at the
// leader.
const connectionReadsMax = 2

// errNothingNew makes the caller pause before it requests changes again. Without a leader the
// replica responds immediately, so the caller would otherwise spin.
var errNothingNew = kv.Errorf(kv.Unavailable, "this node has no newer revision yet")

// readFor queues a watcher that is behind for the fetcher, and starts the fetcher if necessary.
// Only the sender and the fetcher may call it.
func (s *watchStream) readFor(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.behind = append(s.behind, w)
	if !s.fetching {
		s.fetching = true
		s.fetcher.Go(s.fetch)
	}
}

// fetch is the fetcher goroutine. It serves the watchers that are behind in round-robin order,
// until none are left or the stream ends.
func (s *watchStream) fetch() {
	for {
		s.mu.Lock()
		if len(s.behind) == 0 || s.ctx.Err() != nil {
			s.fetching = false
			s.mu.Unlock()
			return
		}
		w := s.behind[0]
		s.behind = s.behind[1:]
		s.mu.Unlock()
		if err := s.catchUp(w); err != nil {
			s.handleFetchError(w, err)
		}
	}
}

// catchUp sends the next page of events to a watcher that is behind. Unless it returns an error,
// the watcher is then live, canceled, or queued for the fetcher again.
func (s *watchStream) catchUp(w *watcher) *kv.Error {
	h := s.server.hub
	if w.past {
		if err := s.learnCompacted(w); err != nil {
			return err
		}
	}
	c, err := h.memory.claim(s.ctx, s.connection, &s.outlet, max(s.page, w.needs))
	if err != nil && w.needs > 0 && s.ctx.Err() == nil {
		return tooLarge(w, w.needs, err.Message)
	} else if err != nil {
		return err
	}
	defer c.release()
	w.needs = 0
	s.sending.Lock()
	events, upTo, ok := h.catchUp(w, c)
	if ok {
		c.settle(sizeOfEvents(events))
		s.sendFetched(w, events, upTo, false)
	}
	s.sending.Unlock()
	if ok {
		return nil
	}
	events, a, err := s.read(w, &kv.Changes{Keys: w.keys, Bytes: s.page, Bounded: true})
	switch {
	case err != nil:
		return err
	// The next revision is larger than a page (rule R35). Reading it occupies the stream's only
	// fetcher, so the other watchers go first.
	case a.Omitted != nil && w.yielded < yieldsMax && s.othersBehind():
		w.yielded++
	case a.Omitted != nil:
		if refused := c.cover(pageBytesMax); refused != nil {
			s.page = pageBytesMax // wait for the memory of a piece before reading it
			break
		}
		w.yielded = 0
		h.advance(w, a.Revision-1, true)
		err = s.catchUpInPieces(w, c)
	default:
		if refused := c.cover(sizeOfEvents(events)); refused != nil {
			// Waiting while it holds the claim could deadlock (rule M4). The watcher drops the
			// events, and its next turn waits for their whole size.
			w.needs = sizeOfEvents(events)
			break
		}
		c.settle(sizeOfEvents(events))
		s.sendRead(w, events, a.Revision)
	}
	if err == nil {
		s.readFor(w)
	}
	return err
}

// othersBehind reports whether the fetcher's queue holds a watcher that is not itself waiting to
// read a large revision.
func (s *watchStream) othersBehind() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.behind, func(w *watcher) bool { return w.yielded == 0 })
}

// sendRead sends events that were read from the store, unless the client has canceled the watcher.
func (s *watchStream) sendRead(w *watcher, events []*event, upTo kv.Revision) {
	s.sending.Lock()
	defer s.sending.Unlock()
	advanced := s.server.hub.advance(w, upTo, len(events) == 0)
	if advanced {
		s.sendFetched(w, events, upTo, false)
	}
}

// sendFetched sends events, and terminates the stream if that fails. It takes ownership of the
// events slice. The caller must hold s.sending.
func (s *watchStream) sendFetched(w *watcher, events []*event, upTo kv.Revision, fragment bool) {
	if len(events) == 0 {
		return
	}
	n := s.events(w, events, upTo)
	n.own = true
	n.fragment = fragment
	n.oldest = kv.Revision(s.server.newest.compacted.Load())
	if err := s.sendSplit(n); err != nil {
		s.end(err)
	}
	s.page = min(2*s.page, pageBytesMax)
}

// catchUpInPieces reads revision w.next, which is larger than a page, in pieces (rule R36) and
// sends it. The claim must cover one piece. If it cannot grow to hold the revision, catchUpInPieces
// only measures the size and stores it in w.needs. Watchers would deadlock if each kept part of a
// revision while waiting for more memory.
func (s *watchStream) catchUpInPieces(w *watcher, c *claim) *kv.Error {
	var events []*event
	size, fits := 0, true
	for rest := &w.keys; rest != nil; {
		piece, next, err := s.readPiece(w, *rest)
		if err != nil {
			return err
		}
		rest, size = next, size+sizeOfEvents(piece)
		if size > math.MaxInt32 {
			return tooLarge(w, size, "a gRPC message is limited to 2 GiB")
		}
		if fits {
			if refused := c.cover(size); refused != nil {
				fits, events = false, nil
				c.keepOnePiece()
			}
		}
		if fits {
			events = append(events, piece...)
		}
		if w.fragment && size >= fragmentsBytes && rest != nil {
			if fits {
				s.sendFragments(w, c, events, rest)
				return nil
			}
			break
		}
	}
	if fits {
		s.sendRead(w, inOrder(events), w.next)
	} else {
		w.needs = size
	}
	return nil
}

// errFragmentsAborted makes the client restart its watch, which is the only way to make it discard
// the fragments that it has already received.
var errFragmentsAborted = grpcstatus.Error(codes.Unavailable,
	"etcdserver: the rest of a fragmented revision could not be read: watch again")

// sendFragments sends the first events of revision w.next, and then the rest as they are read. It
// holds s.sending throughout, because no other message may come between the fragments.
func (s *watchStream) sendFragments(w *watcher, c *claim, events []*event, rest *kv.Keys) {
	s.sending.Lock()
	defer s.sending.Unlock()
	h, revision := s.server.hub, w.next
	advanced := h.advance(w, revision-1, false)
	if !advanced {
		return
	}
	for rest != nil {
		piece, next, err := s.readPiece(w, *rest)
		rest = next
		// The events of each piece are held back until the next nonempty one is read, because only
		// then is it known that they are not the last.
		if err == nil && len(piece) > 0 { // the last fragment must not be empty
			s.sendFetched(w, inOrder(events), revision, true)
			events, err = piece, c.cover(sizeOfEvents(piece))
		}
		if err != nil {
			s.end(errFragmentsAborted)
			return
		}
	}
	s.sendFetched(w, inOrder(events), revision, false)
	h.advance(w, revision, false)
}

// inOrder sorts the events of one revision into the order in which the transaction made them.
func inOrder(events []*event) []*event {
	slices.SortFunc(events, func(a, b *event) int { return cmp.Compare(a.position, b.position) })
	return events
}

func tooLarge(w *watcher, bytes int, why string) *kv.Error {
	return kv.Errorf(kv.Limit,
		"the events of revision %d need at least %d bytes for this watcher (%s): watch with fragments, without prev_kv, or from a later revision", w.next, bytes, why)
}

// learnCompacted refreshes the compacted revision for a watcher that starts in the past, and for
// all other queued watchers. The hub may still have events in memory that were compacted through
// another node.
func (s *watchStream) learnCompacted(w *watcher) *kv.Error {
	s.mu.Lock()
	others := slices.Clone(s.behind)
	s.mu.Unlock()
	a, err := s.server.leaderFirst(s.ctx, &kv.RevisionedRequest{State: &kv.StateQuery{}})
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

// readPiece reads the next piece of revision w.next. It also returns the keys that remain to be
// read, or nil after the last piece.
func (s *watchStream) readPiece(w *watcher, keys kv.Keys) ([]*event, *kv.Keys, *kv.Error) {
	events, a, err := s.read(w, &kv.Changes{Keys: keys, Bytes: pageBytesMax, Piece: true})
	if err != nil || a.Result.Resume == nil {
		return events, nil, err
	}
	return events, &kv.Keys{Key: slices.Clone(a.Result.Resume), End: keys.End}, nil
}

// read requests the changes from revision w.next onward from the store.
func (s *watchStream) read(w *watcher, q *kv.Changes) (events []*event, _ *kv.RevisedAnswer, _ *kv.Error) {
	select {
	case s.connection.reads <- struct{}{}:
		defer func() { <-s.connection.reads }()
	case <-s.ctx.Done(): // the store call below reports the cancellation
	}
	q.After = w.next - 1
	q.Previous = w.previous
	ctx, cancel := w.timeout.begin(s.ctx, kv.RequestTimeoutDefault)
	defer cancel()
	a, err := s.server.leaderFirst(ctx, &kv.RevisionedRequest{Changes: q})
	w.timeout.end(err)
	if err != nil {
		return nil, nil, err
	}
	if a.Revisioned.Revision < w.next {
		return nil, nil, errNothingNew
	}
	s.server.newest.note(a)
	for i := range a.Revisioned.Changes {
		if e := newEvent(&a.Revisioned.Changes[i]); w.wants(e) {
			events = append(events, e)
		}
	}
	return events, a.Revisioned, nil
}

// handleFetchError handles a failure to read a watcher's next page. A transient error is retried, a
// permanent error cancels only that watcher, and a denial terminates the stream.
func (s *watchStream) handleFetchError(w *watcher, err *kv.Error) {
	switch {
	case err.Kind == kv.Denied:
		s.end(status(err))
	case err.Kind != kv.TooOld && !permanent(err):
		s.readFor(w)
		sleep(s.ctx, fetchRetry)
	default:
		n := s.notice(w.id, kv.Revision(s.server.newest.revision.Load()))
		n.canceled = true
		n.compacted = kv.Revision(err.Oldest)
		if err.Kind != kv.TooOld {
			n.reason = fmt.Sprint("etcdserver: ", err.Message)
		}
		s.server.hub.drop(w, n)
	}
}
