package router

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// This file sends requests that cover all partitions with the same leader (kv.Portion). They only
// save requests: whatever they leave open is then asked of each partition, with the usual retries.

const (
	// acrossTimeout bounds such a request. A live node responds within a quarter of this time.
	acrossTimeout = time.Second
	// portionsMin is the number of portions from which a node gets such a request.
	portionsMin = 2
)

// acrossSender sends the requests across partitions.
type acrossSender struct {
	router *Router
}

// bundle is the portions of one request across partitions.
type bundle struct {
	portions []kv.Portion
	index    []int // position of each portion in the caller's list
	keys     int
}

// bundles fills in the partitions of the portions, and groups them by their presumed leader. It omits
// portions whose leader is unknown or leads too few of them.
func (x *acrossSender) bundles(all []kv.Portion) (found []*bundle) {
	r := x.router
	r.mu.Lock()
	defer r.mu.Unlock()
	open := map[kv.NodeID]*bundle{}
	for i, p := range all {
		key := p.Span.Start
		if len(p.Keys) > 0 {
			key = p.Keys[0]
		}
		at, ok := r.session.Map.Find(key, false)
		if !ok || at.Leader == 0 {
			continue
		}
		b := open[at.Leader]
		if b == nil || len(b.portions) == kv.PortionsMax || b.keys+len(p.Keys) > kv.GetManyKeysMax {
			b = &bundle{}
			open[at.Leader] = b
			found = append(found, b)
		}
		p.Partition = at.Descriptor.Partition
		b.portions = append(b.portions, p)
		b.index = append(b.index, i)
		b.keys += len(p.Keys)
	}
	return slices.DeleteFunc(found, func(b *bundle) bool { return len(b.portions) < portionsMin })
}

// ask sends the portions to their leaders in parallel, and calls take for each successful
// response. request builds the request for the portions of one node.
func (x *acrossSender) ask(
	ctx context.Context,
	all []kv.Portion,
	meter *Meter,
	request func([]kv.Portion) routing.Op,
	take func(*bundle, *kv.Response),
) {
	ctx, cancel := context.WithTimeout(ctx, acrossTimeout)
	defer cancel()
	for some := range slices.Chunk(x.bundles(all), parallelMax) {
		calls := make([]*ClientCall, len(some))
		for i, b := range some {
			calls[i] = x.router.NewCall()
			calls[i].Op = request(b.portions)
			calls[i].Meter = meter
			calls[i].Start(ctx)
		}
		for i, c := range calls {
			if a, err := c.Finish(ctx); err == nil {
				take(some[i], a)
			}
			c.Release()
		}
	}
}

// findEmpty reports for each portion whether it is known to have no rows at a timestamp or, with
// feed, no changes up to that timestamp.
func (x *acrossSender) findEmpty(
	ctx context.Context, all []kv.Portion, at kv.Timestamp, feed bool, meter *Meter,
) []bool {
	empty := make([]bool, len(all))
	x.ask(ctx, all, meter, func(some []kv.Portion) routing.Op {
		q := &kv.Scan{Span: some[0].Span, Timestamp: at, Keys: 1, Bytes: 1, Across: some}
		if feed {
			q.Keys = 0
			q.Feed = &kv.Feed{After: some[0].After}
		}
		return routing.Op{Key: q.Span.Start, Request: kv.Request{Scan: q}}
	}, func(b *bundle, a *kv.Response) {
		for i := 0; i < len(b.index) && len(a.Found) == len(b.index); i++ {
			empty[b.index[i]] = !a.Found[i]
		}
	})
	return empty
}

// readAcross reads many groups with one request per node, at the known timestamp. It returns the groups
// that must still be read.
func (m *multiRead) readAcross(ctx context.Context, groups [][]int) [][]int {
	// Up to parallelMax groups take a single round anyway. The request below carries only a
	// timestamp, so it cannot stand for a read with a claim, a staleness bound or Unchanged.
	if len(groups) <= parallelMax || m.from.Known(m.at) != (From{At: m.at, ExpiryOptions: m.from.ExpiryOptions}) {
		return groups
	}
	all := make([]kv.Portion, len(groups))
	for i, g := range groups {
		for _, k := range g {
			all[i].Keys = append(all[i].Keys, m.keys[k])
		}
	}
	m.router.across.ask(ctx, all, m.meter, func(some []kv.Portion) routing.Op {
		first := some[0].Keys[:1]
		return routing.Op{
			Key: first[0],
			Request: kv.Request{Read: &kv.Read{
				Keys: first, Timestamp: m.at, Across: some, ExpiryOptions: m.from.ExpiryOptions,
			}},
		}
	}, func(b *bundle, a *kv.Response) {
		var keys []int
		for _, i := range b.index {
			keys = append(keys, groups[i]...)
		}
		if len(a.Found) == len(keys) {
			if err := m.takeRows(a, keys); err == nil {
				for _, i := range b.index {
					groups[i] = nil
				}
			}
		}
	})
	return slices.DeleteFunc(groups, func(g []int) bool { return g == nil })
}

const (
	// emptyPagesMax is the number of consecutive empty pages after which a scan looks ahead. A single
	// one is common: a scan often starts behind the last key of a partition.
	emptyPagesMax = 2
	// aheadFirst is the number of partitions in a scan's first look ahead. Each further one covers four
	// times as many, up to aheadMax.
	aheadFirst = 64
	aheadMax   = 4096
)

// lookahead is a cursor's knowledge of the partitions that it has not reached yet.
type lookahead struct {
	emptyPages int       // consecutive pages without rows
	spans      []kv.Span // consecutive, in scan order
	empty      []bool    // for each span
	size       int       // number of partitions in the last look ahead
}

// looksAhead reports whether the scan may ask the leaders for empty partitions. A follower read must
// not depend on them.
func (s *Scan) looksAhead() bool { return s.at != 0 && s.query.Stale == kv.Stale{} }

func (s *Scan) findEmpty(spans []kv.Span) []bool {
	if s.query.Final { // only the partitions' own responses prove that
		return make([]bool, len(spans))
	}
	all := make([]kv.Portion, len(spans))
	for i := range spans {
		all[i].Span = spans[i]
	}
	return s.router.across.findEmpty(s.ctx, all, s.at, false, s.query.Meter)
}

// lookAhead finds and skips empty partitions, if the last pages suggest that there are many.
func (c *cursor) lookAhead() {
	s, a := c.scan, &c.ahead
	for a.emptyPages >= emptyPagesMax && len(a.spans) == 0 && !c.rest.IsEmpty() && s.looksAhead() {
		s.router.mu.Lock()
		a.spans = s.router.session.Map.Cut(c.rest)
		s.router.mu.Unlock()
		if s.query.Reverse {
			slices.Reverse(a.spans)
		}
		a.size = min(max(4*a.size, aheadFirst), aheadMax)
		a.spans = a.spans[:min(len(a.spans), a.size)]
		a.empty = s.findEmpty(a.spans)
		c.skipEmpty()
	}
}

// skipEmpty advances the cursor past the partitions that are known to be empty.
//
// All pages are read at one timestamp, so a span that was found empty stays empty, even if its
// partition has since split or moved.
func (c *cursor) skipEmpty() {
	a := &c.ahead
	for len(a.spans) > 0 && !c.rest.IsEmpty() {
		switch {
		case !a.spans[0].Overlaps(c.rest): // already read
		case a.empty[0]:
			c.rest = rest(c.rest, a.spans[0], nil, c.scan.query.Reverse)
		default:
			return
		}
		a.spans = a.spans[1:]
		a.empty = a.empty[1:]
	}
}

// withoutEmpty finishes the cursors whose buckets are empty, and returns the others.
func (s *Scan) withoutEmpty(of []*cursor) (others []*cursor) {
	spans := make([]kv.Span, len(of))
	for i, c := range of {
		spans[i] = c.rest
	}
	for i, empty := range s.findEmpty(spans) {
		if empty {
			of[i].rest.End = of[i].rest.Start
		} else {
			others = append(others, of[i])
		}
	}
	return others
}

// passQuiet advances the places that have no changes up to a timestamp, and returns the others. It
// asks only about places that had none last time either.
func (f *Feed) passQuiet(spans []*routing.FeedSpan, upTo kv.Timestamp) (others []*routing.FeedSpan) {
	var quiet []*routing.FeedSpan
	var all []kv.Portion
	for _, p := range spans {
		if f.busy[p] {
			others = append(others, p)
		} else {
			quiet, all = append(quiet, p), append(all, kv.Portion{Span: p.Span, After: p.Resolved()})
		}
	}
	for i, empty := range f.router.across.findEmpty(f.ctx, all, upTo, true, nil) {
		if p := quiet[i]; empty {
			f.merged.Answered(p, &kv.Scan{Span: p.Span}, &kv.Response{Timestamp: upTo})
		} else {
			others = append(others, p)
			f.busy[p] = true
		}
	}
	return others
}
