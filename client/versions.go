package client

import (
	"context"
	"iter"
	"slices"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Version is one write of a key, as History returns it.
type Version struct {
	Timestamp Timestamp // timestamp of the commit
	Value     []byte
	Deleted   bool // the write deleted the key
}

// History iterates over the writes of a key, newest first, including deletions. It goes back as far
// as the keyspace's retention, and ends with the value that the key had then, however old that is.
// A key without any such version yields nothing. An error is yielded as the last element.
//
// The options Limit, KeysOnly and WithBound apply. WithBound(At(t)) starts with the version that
// was current at t, and fails with ErrTooOld if neither t nor that version is retained. To continue
// after the version v, pass At(v.Timestamp-1); ErrTooOld then means that v is the oldest one left.
func (c *Client) History(ctx context.Context, key []byte, opts ...ScanOption) iter.Seq2[Version, error] {
	key, opts = slices.Clone(key), slices.Clone(opts)
	return following(ctx, c, opts, func(yield func(Version, error) bool) {
		var failure error
		ctx, call := c.hooks.begin(ctx, CallInfo{Method: "history", Keyspace: c.keyspace}, key)
		defer call.end(&failure)
		h := history{settings: scanSettingsOf(opts), yield: yield}
		failure = typed(h.run(ctx, c, key))
		if failure != nil {
			yield(Version{}, failure)
		}
	})
}

// history is one call of History.
type history struct {
	settings scanSettings
	yield    func(Version, error) bool
	yielded  int
}

// historyWindow is the first interval of time that History requests: a second.
var historyWindow = kv.MakeTimestamp(1000, 0)

func (h *history) run(ctx context.Context, c *Client, key []byte) *kv.Error {
	if err := checkKey(key); err != nil {
		return err
	}
	if h.settings.reverse {
		return kv.Errorf(kv.Invalid, "the history of a key is listed newest first: remove Reverse")
	}
	s, err := c.snapshotFor(ctx, &h.settings)
	if err != nil {
		return err
	}
	defer s.end()
	q, err := s.query(ctx, Key(key), &h.settings)
	if err != nil {
		return err
	}
	full := q.Keyspace.FullKey(key)
	err = s.view.readIn(ctx, q.Keyspace, func(at Timestamp) (_ Timestamp, err *kv.Error) {
		_, at, err = s.view.getOne(ctx, full, s.view.from(at))
		return at, err
	})
	if err != nil && err.Kind == kv.TooOld && err.Oldest != 0 {
		// The oldest retained version may have been written long before the GC threshold.
		if failed := h.last(ctx, s.view, full, err.Oldest, s.view.timestamp()); failed != nil || h.yielded > 0 {
			return failed
		}
	}
	if err != nil {
		return err
	}
	return h.walk(ctx, s.view, full)
}

// walk yields the versions up to the view's timestamp. Nodes return changes oldest first, so it
// requests one window of time after another, going back, and sizes each window to fit in a page.
func (h *history) walk(ctx context.Context, v *view, key kv.Key) *kv.Error {
	span := []kv.Span{{Start: key, End: key.Next()}}
	upTo, window := v.timestamp(), historyWindow
	oldest := Timestamp(1) // the GC threshold, as far as it is known
	for shrunk := false; upTo > oldest; {
		window = min(window, upTo-oldest)
		changes, complete, err := v.router.Changes(ctx, span, kv.Feed{After: upTo - window}, upTo)
		switch {
		case err != nil && err.Kind == kv.TooOld && err.Oldest > oldest:
			oldest = err.Oldest
			continue
		case err != nil:
			return err
		// The page is full of the window's oldest changes, but the newest must be yielded first. It
		// is discarded, and the window shrinks toward upTo.
		case complete < upTo:
			window, shrunk = max(min(window/4, upTo-complete), 1), true
			continue
		}
		size := 0
		for _, c := range slices.Backward(changes) {
			size += len(c.Key) + len(c.Value)
			if !h.emit(Version{Timestamp: c.Version, Value: c.Value, Deleted: c.Deleted}) {
				return nil
			}
		}
		upTo -= window
		if !shrunk && size < router.ChangesPageBytes/8 {
			window *= 8
		}
		shrunk = false
	}
	return h.last(ctx, v, key, oldest, upTo)
}

// last yields the value that the key had at the GC threshold, unless it was written after upTo and
// so has been yielded already.
func (h *history) last(ctx context.Context, v *view, key kv.Key, threshold, upTo Timestamp) *kv.Error {
	for {
		s, _, err := v.getOne(ctx, key, router.From{At: threshold})
		if err != nil && err.Kind == kv.TooOld && err.Oldest > threshold {
			threshold = err.Oldest
			continue
		}
		if err == nil && s.found && s.version <= upTo {
			h.emit(Version{Timestamp: s.version, Value: s.value})
		}
		return err
	}
}

// emit yields a version and reports whether more are wanted.
func (h *history) emit(v Version) bool {
	if h.settings.keysOnly {
		v.Value = nil
	}
	v.Value = slices.Clone(v.Value)
	h.yielded++
	return h.yield(v, nil) && h.yielded != h.settings.limit
}
