package etcdapi

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// awaitEvent waits on the hub, with no request in flight, until a watcher without a stream may have
// an event. It also returns if the hub cannot tell, or the user may no longer read the keys: the
// caller reads the store in any case.
func (s *Server) awaitEvent(ctx context.Context, w *watcher) error {
	w.woken = make(chan struct{})
	if !s.hub.addWaiter(w) {
		return nil
	}
	defer s.hub.removeWaiter(w)
	for c := userCallOf(ctx); ; {
		var changed <-chan struct{}
		if c != nil {
			if changed = c.Changed(); c.Rights().Keys(kv.VerbRead, w.keys) != nil {
				return nil
			}
		}
		select {
		case <-changed:
		case <-w.woken:
			return nil
		case <-ctx.Done():
			return status(kv.Errorf(kv.Canceled, "the call has ended"))
		}
	}
}

// enlist registers a waiting call; false: it may have an event already.
func (h *hub) addWaiter(w *watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.start(); h.isReady() && w.next <= h.dispatched { // otherwise begin looks at it
		if events, upTo, ok := h.recent.read(w, h.dispatched, 0); !ok || len(events) > 0 || upTo < h.dispatched {
			return false
		}
	}
	h.waiters[w] = struct{}{}
	h.live.add(w)
	return true
}

func (h *hub) removeWaiter(w *watcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wake(w)
}

// wake ends a wait, under mu.
func (h *hub) wake(w *watcher) {
	if w.group != nil {
		h.live.remove(w)
		delete(h.waiters, w)
		close(w.woken)
	}
}
