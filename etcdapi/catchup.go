package etcdapi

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
	// A stream's page doubles with each message that its client takes, so that a client that never
	// reads is left with a small one.
	pageBytesMin = 64 << 10
	pageBytesMax = 1 << 20
	// fragmentsBytes is how much of a large revision is gathered before it is sent in fragments.
	// Events keep the order of their transaction within that much.
	fragmentsBytes = 8 << 20
	// yieldsMax is how many turns a watcher leaves to the others of its stream before it reads a
	// large revision. That is enough for one whose keys the revision lacks to become live again.
	yieldsMax = 4
	// fetchRetry is the pause after a transient error.
	fetchRetry = 100 * time.Millisecond
)

// connection is what the watch streams of one client's connection share.
type connection struct {
	address string
	streams int           // guarded by the hub's mu
	reads   chan struct{} // one element for each read of history in flight
}

// connectionReadsMax is low because a read of history may search all keys of its watcher, and the
// listings of other clients queue behind it at the leader.
const connectionReadsMax = 2

// errNothingNew makes a reader of changes pause: a replica without a leader responds at once.
var errNothingNew = kv.Errorf(kv.Unavailable, "this node has no newer revision yet")

// readFor has the fetcher read for a watcher that is behind. Only the sender and the fetcher call it.
func (s *watchStream) readFor(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.behind = append(s.behind, w)
	if !s.fetching {
		s.fetching = true
		s.fetcher.Go(s.fetch)
	}
}

// fetch serves the watchers that are behind in turn, until there are none or the stream ends.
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

// catchUp sends a watcher that is behind what comes next for it. Unless it fails, the watcher is
// then live, or has ended, or is among those behind again.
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
	events, a, err := s.read(w, &kv.Changes{Keys: w.keys, Bytes: s.page, Bounded: s.server.hasPieces()})
	switch {
	case err != nil:
		return err
	case a.Omitted != nil && w.yielded < yieldsMax && s.othersBehind():
		w.yielded++
	case a.Omitted != nil:
		w.yielded = 0
		h.advance(w, a.Revision-1, true)
		err = s.catchUpInPieces(w, c)
	case c.cover(sizeOfEvents(events)) != nil:
		w.needs = sizeOfEvents(events)
	default:
		c.settle(sizeOfEvents(events))
		s.sendRead(w, events, a.Revision)
	}
	if err == nil {
		s.readFor(w)
	}
	return err
}

// othersBehind reports whether a watcher waits for the fetcher that has met no large revision.
func (s *watchStream) othersBehind() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.behind, func(w *watcher) bool { return w.yielded == 0 })
}

// sayRead sends events from the store, unless the client has canceled their watcher.
func (s *watchStream) sendRead(w *watcher, events []*event, upTo kv.Revision) {
	s.sending.Lock()
	defer s.sending.Unlock()
	if s.server.hub.advance(w, upTo, len(events) == 0) {
		s.sendFetched(w, events, upTo, false)
	}
}

// sayFetched sends events that nobody else has a slice of, under sending. An error ends the stream.
func (s *watchStream) sendFetched(w *watcher, events []*event, upTo kv.Revision, fragment bool) {
	if len(events) == 0 {
		return
	}
	n := s.events(w, events, upTo)
	n.own, n.fragment, n.oldest = true, fragment, kv.Revision(s.server.newest.compacted.Load())
	if err := s.sendSplit(n); err != nil {
		s.end(err)
	}
	s.page = min(2*s.page, pageBytesMax)
}

// catchUpInPieces sends revision w.next, which is larger than a page (rule R36). If the claim cannot
// grow to hold it, it only measures the revision and sets w.needs: watchers that each kept a part
// while they waited for the rest would deadlock.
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
			return tooLarge(w, size, "a gRPC message has at most 2 GiB")
		}
		if fits && c.cover(size) != nil {
			fits, events = false, nil
			c.release()
			if c, err = s.server.hub.memory.claim(s.ctx, s.connection, &s.outlet, pageBytesMax); err != nil {
				return err
			}
			defer c.release()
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

// errFragmentsCut makes a client watch again: only that lets it discard the fragments that it has.
var errFragmentsAborted = grpcstatus.Error(codes.Unavailable, "etcdserver: the rest of a fragmented revision could not be read: watch again")

// sayInFragments sends the events that begin revision w.next, and the rest while it is read. No
// other message may come between the fragments.
func (s *watchStream) sendFragments(w *watcher, c *claim, events []*event, rest *kv.Keys) {
	s.sending.Lock()
	defer s.sending.Unlock()
	h, revision := s.server.hub, w.next
	if !h.advance(w, revision-1, false) {
		return
	}
	for rest != nil {
		piece, next, err := s.readPiece(w, *rest)
		if rest = next; err == nil && len(piece) > 0 { // the last fragment must have events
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

// inOrder sorts events of one revision as their transaction made them.
func inOrder(events []*event) []*event {
	slices.SortFunc(events, func(a, b *event) int { return cmp.Compare(a.position, b.position) })
	return events
}

func tooLarge(w *watcher, bytes int, why string) *kv.Error {
	return kv.Errorf(kv.Limit, "the events of revision %d need at least %d bytes for this watcher (%s): watch with fragments, without prev_kv, or from a later revision", w.next, bytes, why)
}

// learnCompacted finds out up to where the keyspace is compacted, for a watcher that begins in the past, and all others that wait: memory may
// still have what was compacted through another node.
func (s *watchStream) learnCompacted(w *watcher) *kv.Error {
	s.mu.Lock()
	others := slices.Clone(s.behind)
	s.mu.Unlock()
	a, err := s.server.leaderFirst(s.ctx, &kv.Revised{State: &kv.StateQuery{}})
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

// readPiece reads the next piece of revision w.next, and returns the keys that remain; nil: none.
func (s *watchStream) readPiece(w *watcher, keys kv.Keys) ([]*event, *kv.Keys, *kv.Error) {
	events, a, err := s.read(w, &kv.Changes{Keys: keys, Bytes: pageBytesMax, Piece: true})
	if err != nil || a.Result.Resume == nil {
		return events, nil, err
	}
	return events, &kv.Keys{Key: slices.Clone(a.Result.Resume), End: keys.End}, nil
}

// read asks the store for changes from a watcher's next revision on.
func (s *watchStream) read(w *watcher, q *kv.Changes) (events []*event, _ *kv.RevisedAnswer, _ *kv.Error) {
	select {
	case s.connection.reads <- struct{}{}:
		defer func() { <-s.connection.reads }()
	case <-s.ctx.Done(): // the store reports that
	}
	q.After, q.Previous = w.next-1, w.previous
	a, err := s.server.leaderFirst(s.ctx, &kv.Revised{Changes: q})
	if err != nil {
		return nil, nil, err
	}
	if a.Revised.Revision < w.next {
		return nil, nil, errNothingNew
	}
	s.server.newest.note(a)
	for i := range a.Revised.Changes {
		if e := newEvent(&a.Revised.Changes[i]); w.wants(e) {
			events = append(events, e)
		}
	}
	return events, a.Revised, nil
}

// missed does what follows when the next page of a watcher cannot be read. If it never will be,
// that watcher alone is canceled.
func (s *watchStream) handleFetchError(w *watcher, err *kv.Error) {
	switch {
	case err.Kind == kv.Denied:
		s.end(status(err))
	case err.Kind != kv.TooOld && !permanent(err):
		s.readFor(w)
		sleep(s.ctx, fetchRetry)
	case s.server.hub.drop(w):
		n := s.notice(w.id, kv.Revision(s.server.newest.revision.Load()))
		if n.canceled, n.compacted = true, kv.Revision(err.Oldest); err.Kind != kv.TooOld {
			n.reason = fmt.Sprint("etcdserver: ", err.Message)
		}
		s.push(n)
	}
}
