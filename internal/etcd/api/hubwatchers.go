package api

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// admit registers a watcher, and queues its creation response ahead of any event. It blocks until
// the hub is ready, and returns false if the stream ends first.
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
				// h.dispatched would be too early. The hub may trail a write that this node has
				// already acknowledged, and the watch would then report that write.
				w.next = h.now() + 1
			}
			if w.previous {
				h.previous++
				if h.interrupt != nil {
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

// leave cancels a watcher at the client's request, and queues the confirmation.
func (h *hub) leave(w *watcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.remove(w)
	w.stream.canceled(w, h.now())
}

// drop terminates a watcher and queues the notice of that, unless the client has already canceled the
// watcher. Both happen under one lock, because a progress notification between them would cover the
// events that the watcher has missed. The watcher's ID stays in use until the client cancels it.
func (h *hub) drop(w *watcher, canceled *notice) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !w.gone {
		h.remove(w)
		w.stream.push(canceled)
	}
}

// isReady reports whether h.dispatched is initialized. The caller must hold h.mu.
func (h *hub) isReady() bool {
	select {
	case <-h.ready:
		return true
	default:
		return false
	}
}

// catchUp advances a watcher that is behind, using the events in h.recent. It returns the watcher's
// next events, whose memory c has reserved, and the revision up to which they are complete. A
// watcher that has caught up becomes live, and any other is queued for the fetcher again. ok is
// false if the next events must be read from the store.
//
// The read of h.recent and the return to the index share one lock, so no dispatch falls between
// them, and the watcher neither misses an event nor gets one twice.
func (h *hub) catchUp(w *watcher, c *claim) (events []*event, upTo kv.Revision, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.gone {
		return nil, h.dispatched, true
	}
	// The buffer may still hold compacted revisions. Only the store rejects a watcher that asks for
	// those.
	if !h.isReady() || uint64(w.next) < h.server.newest.compacted.Load() {
		return nil, 0, false
	}
	events, upTo, ok = h.recent.read(w, h.dispatched, c.bytes)
	if !ok {
		return nil, 0, false
	}
	size := sizeOfEvents(events)
	if refused := c.cover(size); refused != nil {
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

// advance records that a watcher's events up to a revision were read from the store and are about
// to be sent. It returns false if the watcher has been canceled.
func (h *hub) advance(w *watcher, upTo kv.Revision, quiet bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.next = upTo + 1
	w.quiet = w.quiet && quiet
	return !w.gone
}
