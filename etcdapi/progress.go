package etcdapi

// askProgress has a stream told how far all its watchers are, once they are as far as this node's clients may have seen.
func (h *hub) askProgress(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, open := h.streams[s]; open {
		h.asking[s] = max(h.asking[s], h.now())
		h.tellProgress(s)
	}
}

// tellProgress answers a stream that has asked, if it is time.
func (h *hub) tellProgress(s *watchStream) {
	want, ok := h.asking[s]
	switch {
	case len(s.watchers) == 0:
		delete(h.asking, s)
		return
	case !ok || h.told < want:
		return
	}
	for _, w := range s.watchers {
		switch {
		case w.gone:
		case w.start > want: // the client has asked for what is still to come: as in etcd there is no answer
			delete(h.asking, s)
			return
		case w.group == nil:
			return
		case w.next > h.told+1: // it has read ahead of the hub, and must not be told an older revision
			return
		}
	}
	delete(h.asking, s)
	s.progressed(allWatchers, h.told)
}

// tellQuiet tells those watchers of a stream how far they are that want it, and have heard nothing for a round.
func (h *hub) tellQuiet(s *watchStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range s.watchers {
		if w.progress && w.quiet && w.group != nil && w.next <= h.told+1 {
			s.progressed(w.id, h.told)
		}
		w.quiet = true
	}
}
