package api

// requestProgress schedules a progress notification for a whole stream. It is sent once all the
// stream's watchers have reached the newest revision that this node's clients may have seen.
func (h *hub) requestProgress(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, open := h.streams[s]; open {
		h.progressWanted[s] = max(h.progressWanted[s], h.now())
		h.sendProgress(s)
	}
}

// sendProgress queues the progress notification that a stream has requested, if it is due. The
// caller must hold h.mu.
//
// The notification tells the client that every watcher of the stream has all its events up to that
// revision, and the client resumes from there after a reconnect. It must therefore wait while any
// watcher is behind, whose missing events would otherwise be lost.
func (h *hub) sendProgress(s *watchStream) {
	want, ok := h.progressWanted[s]
	switch {
	case len(s.watchers) == 0:
		delete(h.progressWanted, s)
		return
	case !ok || h.dispatched < want:
		return
	}
	for _, w := range s.watchers {
		switch {
		case w.gone:
		case w.start > want: // starts at a future revision; etcd sends no notification either
			delete(h.progressWanted, s)
			return
		case w.group == nil:
			return
		case w.next > h.dispatched+1: // ahead of the hub, so it must not be sent an older revision
			return
		}
	}
	delete(h.progressWanted, s)
	s.progressed(allWatchers, h.dispatched)
}

// notifyIdleWatchers queues a periodic progress notification for each watcher of a stream that
// requested them and has received no events since the previous call.
func (h *hub) notifyIdleWatchers(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range s.watchers {
		if w.progress && w.quiet && w.group != nil && w.next <= h.dispatched+1 {
			s.progressed(w.id, h.dispatched)
		}
		w.quiet = true
	}
}
