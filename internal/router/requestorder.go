package router

import "github.com/kvd-db/kvd/kv"

// orderForTimestamp moves the request that should obtain the shared timestamp to the front (see
// routing.Map.TimestampSource). The other requests keep their order. key returns any key of a
// request.
func orderForTimestamp[T any](r *Router, all []T, key func(T) kv.Key) {
	if len(all) < 2 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	toFront(all, r.session.Map.TimestampSource(len(all), func(i int) kv.Key { return key(all[i]) }))
}

func toFront[T any](all []T, i int) {
	first := all[i]
	copy(all[1:], all[:i])
	all[0] = first
}

// Anchor returns the index of the write whose partition is the best anchor for a commit, according
// to the current map (see routing.Map.Anchor).
func (r *Router) Anchor(writes []kv.Write) int {
	if len(writes) < 2 {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session.Map.Anchor(writes)
}

// spans returns the spans of a query in the order in which to request them. Any order is correct,
// because rows are merged and counts are summed.
func (r *Router) spans(q *ScanQuery) []kv.Span {
	spans := q.Spans()
	if q.At == 0 && q.Stale.NotBefore == 0 {
		orderForTimestamp(r, spans, func(s kv.Span) kv.Key { return s.Start })
	}
	return spans
}
