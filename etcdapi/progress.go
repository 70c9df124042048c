package etcdapi

// askProgress has a stream told how far all its watchers are, once they are as far as this node's clients may have seen.
func (h *hub) requestProgress(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, open := h.streams[s]; open {
		h.progressWanted[s] = max(h.progressWanted[s], h.now())
		h.sendProgress(s)
	}
}

// tellProgress answers a stream that has asked, if it is time.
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
		case w.start > want: // the client has asked for what is still to come: as in etcd there is no answer
			delete(h.progressWanted, s)
			return
		case w.group == nil:
			return
		case w.next > h.dispatched+1: // it has read ahead of the hub, and must not be told an older revision
			return
		}
	}
	delete(h.progressWanted, s)
	s.progressed(allWatchers, h.dispatched)
}

// tellQuiet tells those watchers of a stream how far they are that want it, and have heard nothing for a round.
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
