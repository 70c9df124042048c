package api

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// awaitEvent blocks until w, a watcher without a stream, may have an event. It waits on the hub,
// and sends no request of its own. It also returns if the hub cannot rule out an event, or if the
// user has lost read access to the keys. The caller must therefore read the store afterward.
func (s *Server) awaitEvent(ctx context.Context, w *watcher) error {
	w.woken = make(chan struct{})
	added := s.hub.addWaiter(w)
	if !added {
		return nil
	}
	defer s.hub.removeWaiter(w)
	for c := userCallOf(ctx); ; {
		var changed <-chan struct{}
		if c != nil {
			changed = c.Changed()
			if c.Rights().Keys(kv.VerbRead, w.keys) != nil {
				return nil
			}
		}
		select {
		case <-changed:
		case <-w.woken:
			return nil
		case <-ctx.Done():
			return status(kv.Errorf(kv.Canceled, "the call was canceled"))
		}
	}
}

// addWaiter registers a waiting call. It returns false instead if the call may already have an
// event.
func (h *hub) addWaiter(w *watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.start()
	if h.isReady() && w.next <= h.dispatched { // if the hub is not ready, begin checks the waiter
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

// wake unregisters a waiting call and unblocks it. The caller must hold h.mu.
func (h *hub) wake(w *watcher) {
	if w.group != nil {
		h.live.remove(w)
		delete(h.waiters, w)
		close(w.woken)
	}
}
