package sim

import (
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// feeder follows a change feed through package routing. It keeps one request waiting at each
// partition. When a partition returns changes, it queries the others up to the same timestamp.
type feeder struct {
	c      *client
	merged *routing.Feed
	seen   *check.Feed
	waits  map[*routing.FeedSpan]bool
	asked  int // requests in flight to lagging partitions
	until  ns
	then   func()
}

// feed follows the changes of a span for a while. It starts at the present, in the past, or at the
// position of an earlier feed.
func feed(c *client, then func()) {
	w := c.w
	if c.s.Observed() == 0 {
		c.read([]kv.Key{w.key(0, "reg", 0)}, readOpts{}, func(*check.Op) { then() })
		return
	}
	seen := &check.Feed{Client: c.id, After: c.s.Observed(), Previous: w.rng.IntN(2) == 0}
	seen.Expiries = w.cfg.Expiring && !w.cfg.Indexed
	c.expiry.Lifetimes = seen.Expiries
	switch old := w.hist.feeds; {
	case w.rng.IntN(4) == 0:
		seen.After = c.ago()
	case len(old) > 0 && w.rng.IntN(2) == 0:
		seen.After = old[w.rng.IntN(len(old))].Upto
	}
	whole := kv.Span{Start: w.key(0, "a", 0), End: w.key(w.cfg.Partitions-1, "z", 999)}
	switch w.rng.IntN(4) {
	case 0:
		whole = kv.Span{Start: whole.Start, End: w.key(c.somePartition(), "t", 0)}
	case 1:
		whole = w.span(c.somePartition(), c.someKind())
	}
	seen.Spans = []kv.Span{whole}
	seen.Upto = seen.After
	f := &feeder{c: c, seen: seen, waits: map[*routing.FeedSpan]bool{}, until: w.now + w.upTo(5*s), then: then}
	f.merged = routing.NewFeed(c.s.Map.Cut(whole), seen.After, seen.Previous)
	w.hist.feeds = append(w.hist.feeds, seen)
	w.after(f.until-w.now, f.goOn)
	f.goOn()
}

// goOn records the merged changes and sends the next requests.
func (f *feeder) goOn() {
	w := f.c.w
	if f.then == nil {
		return
	}
	for all := f.merged.Next(); all != nil; all = f.merged.Next() {
		f.seen.Told = append(f.seen.Told, all)
		w.hist.counts["transactions told by feeds"]++
	}
	f.seen.Upto = f.merged.Resolved()
	if w.now >= f.until {
		then := f.then
		f.then = nil
		then()
		return
	}
	if f.asked > 0 {
		return
	}
	if w.spaces.merging != nil {
		f.merged.Join(&f.c.s.Map)
	}
	behind, upTo := f.merged.Behind()
	for _, p := range behind {
		f.asked++
		f.ask(p, upTo, func() { f.asked-- })
	}
	if len(behind) > 0 {
		return
	}
	for _, p := range f.merged.Waiting() {
		if !f.waits[p] {
			f.waits[p] = true
			f.ask(p, 0, func() { delete(f.waits, p) })
		}
	}
}

// ask requests changes from one partition, sometimes with a small page size.
func (f *feeder) ask(p *routing.FeedSpan, upTo kv.Timestamp, over func()) {
	w := f.c.w
	op := f.merged.Op(p, upTo)
	if w.rng.IntN(3) == 0 {
		op.Request.Scan.Bytes = 1 + w.rng.IntN(100)
	}
	k := &clientCall{node: f.c.somewhere(), copyTimeout: w.between(200*ms, 4*s)}
	k.done = func(a *kv.Response, err *kv.Error) {
		over()
		switch {
		case f.then == nil:
			return
		case err == nil:
			f.merged.Answered(p, k.machine.Request().Scan, a)
		case err.Kind == kv.TooOld:
			f.until = w.now
			w.hist.counts["feeds that were too old"]++
		}
		w.after(w.between(us, 5*ms), f.goOn)
	}
	f.c.do(op, k, w.between(s, 6*s))
}
