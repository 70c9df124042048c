package router

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// FeedQuery selects the changes to the user keys [Start, End) of one keyspace after a timestamp.
type FeedQuery struct {
	Keyspace   kv.Keyspace
	Start, End []byte // an empty End means no upper bound
	After      kv.Timestamp
	Previous   bool
	// OnWait, if set, is called with the error each time a partition fails to respond. It must not
	// block.
	OnWait func(why *kv.Error)
}

// Feed streams the changes of all partitions of a keyspace, merged in commit order. It is not safe
// for concurrent use. The caller must call Close.
//
// One long-polling request waits at each partition. When a partition reports a change, the feed
// queries all others up to that timestamp, because they may have earlier changes. One request covers
// all quiet partitions of a node. An idle feed therefore costs each partition a request every few
// seconds, and a change is delivered after two round trips.
type Feed struct {
	router *Router
	query  FeedQuery
	merged *routing.Feed
	ctx    context.Context
	cancel context.CancelFunc
	waits  map[*routing.FeedSpan]bool // spans with a long poll in flight
	busy   map[*routing.FeedSpan]bool // spans that catchUp last found changed, or could not query
	heard  chan feedAnswer
	run    sync.WaitGroup
	asked  time.Time    // when catchUp last queried the lagging partitions
	told   kv.Timestamp // last resolved timestamp reported by Next
	hold   *Hold
	held   kv.Timestamp
}

// feedAnswer is the response of one partition.
type feedAnswer struct {
	span   *routing.FeedSpan
	sent   *kv.Scan
	answer kv.Response
	err    *kv.Error
}

const (
	// feedEvery is the base interval at which a busy feed polls all partitions. Changes in between
	// are batched.
	feedEvery         = 10 * time.Millisecond
	feedEveryEach     = 200 * time.Microsecond // added to feedEvery for each partition
	feedResolvedEvery = time.Second            // how far the resolved timestamp advances between reports
	feedOld           = 2 * kv.FeedWaitMax     // a poll that starts longer ago than this returns at once
)

// Feed creates a feed. No request is sent before the first call of Next.
func (r *Router) Feed(ctx context.Context, q FeedQuery) *Feed {
	whole := ScanQuery{Keyspace: q.Keyspace, Start: q.Start, End: q.End}
	var spans []kv.Span
	r.mu.Lock()
	for _, s := range whole.Spans() {
		if s.IsEmpty() {
			continue
		}
		spans = append(spans, r.session.Map.Cut(s)...)
	}
	r.mu.Unlock()
	f := &Feed{
		router: r,
		query:  q,
		told:   q.After,
		merged: routing.NewFeed(spans, q.After, q.Previous),
		waits:  map[*routing.FeedSpan]bool{},
		heard:  make(chan feedAnswer),
	}
	f.busy = map[*routing.FeedSpan]bool{}
	f.ctx, f.cancel = context.WithCancel(ctx)
	f.keep(q.After)
	return f
}

// Close cancels the feed's requests and waits for them to finish.
func (f *Feed) Close() {
	f.cancel()
	f.hold.Release()
	f.run.Wait()
}

// Next returns the next transaction's writes within the feed's range. It returns nil if there is no
// change but Resolved has advanced by about a second.
func (f *Feed) Next() ([]kv.Changed, *kv.Error) {
	if len(f.merged.Spans()) == 0 {
		return nil, kv.Errorf(kv.Invalid, "cannot watch an empty range: the end must be after the start")
	}
	for {
		all := f.merged.Next()
		if all != nil {
			f.keep(all[0].Version)
			if all[0].Deleted { // a client that only watches would otherwise never learn of an upgrade
				f.router.LifetimesFrom(f.query.Keyspace.Name)
			}
			return all, nil
		}
		resolved := f.merged.Resolved()
		f.keep(resolved)
		spans, upTo := f.merged.Behind()
		spans = slices.DeleteFunc(spans, f.respondsSoon)
		switch {
		case len(spans) > 0:
			if err := f.catchUp(spans, upTo); err != nil {
				return nil, err
			}
		case resolved.UnixMillis() >= f.told.UnixMillis()+feedResolvedEvery.Milliseconds():
			f.told = resolved
			f.router.mu.Lock()
			if f.merged.Join(&f.router.session.Map) {
				clear(f.busy)
			}
			f.router.mu.Unlock()
			return nil, nil
		default:
			if err := f.wait(nil); err != nil {
				return nil, err
			}
		}
	}
}

// Ready reports whether Next would return a transaction without another response. The feed takes none
// while it is ready, so a run of such transactions is at most one page of each partition.
func (f *Feed) Ready() bool { return f.merged.Ready() }

// respondsSoon reports whether the request in flight for p will return without waiting for a
// change, because it starts far in the past.
func (f *Feed) respondsSoon(p *routing.FeedSpan) bool {
	observed, _ := f.router.Observed()
	return f.waits[p] && observed.UnixMillis()-p.Resolved().UnixMillis() > feedOld.Milliseconds()
}

// Resolved returns the resolved timestamp, up to which all changes have been delivered.
func (f *Feed) Resolved() kv.Timestamp { return f.merged.Resolved() }

// keep advances the GC hold that protects the changes not yet read.
func (f *Feed) keep(at kv.Timestamp) {
	if at.UnixMillis() < f.held.UnixMillis()+feedResolvedEvery.Milliseconds() {
		return
	}
	// The new hold is taken first, so that the unread changes are never without one.
	before := f.hold
	f.hold = f.router.Hold(at)
	f.held = at
	before.Release()
}

// catchUp queries the partitions whose resolved timestamps hold back the feed.
func (f *Feed) catchUp(spans []*routing.FeedSpan, upTo kv.Timestamp) *kv.Error {
	every := feedEvery + time.Duration(len(f.merged.Spans()))*feedEveryEach
	if left := every - time.Since(f.asked); left > 0 {
		t := time.NewTimer(left)
		defer t.Stop()
		return f.wait(t.C)
	}
	f.asked = time.Now()
	spans = f.passQuiet(spans, upTo)
	for len(spans) > 0 {
		n := min(len(spans), parallelMax)
		calls := make([]*ClientCall, n)
		for i, p := range spans[:n] {
			calls[i] = f.router.NewCall()
			calls[i].Op = f.op(p, upTo)
		}
		f.router.startAll(f.ctx, calls)
		var first *kv.Error
		for i, c := range calls {
			if err := f.take(f.finish(spans[i], c)); err != nil && first == nil {
				first = err
			}
		}
		if first != nil {
			return first
		}
		spans = spans[n:]
	}
	return nil
}

// op returns the request for the changes of p (see routing.Feed.Op).
func (f *Feed) op(p *routing.FeedSpan, upTo kv.Timestamp) routing.Op {
	op := f.merged.Op(p, upTo)
	op.Request.Scan.ExpiryOptions = f.router.feedOptions()
	return op
}

// finish completes and releases a call.
func (f *Feed) finish(p *routing.FeedSpan, c *ClientCall) feedAnswer {
	defer c.Release()
	asked := *c.Op.Request.Scan
	a, err := c.Finish(f.ctx)
	switch {
	case err == nil:
		return feedAnswer{span: p, sent: c.Sent().Scan, answer: *a}
	case err.Kind == kv.Limit && asked.Feed.Previous:
		return f.fetchPreviousSeparately(p, asked)
	}
	return feedAnswer{span: p, err: err}
}

// fetchPreviousSeparately fetches a transaction whose previous values do not fit in one response.
// It requests the changes alone, and then gets the previous values with ordinary reads.
func (f *Feed) fetchPreviousSeparately(p *routing.FeedSpan, q kv.Scan) feedAnswer {
	// A limit of 1 byte makes the node return exactly one transaction.
	q.Feed = &kv.Feed{After: q.Feed.After}
	q.Bytes = 1
	c := f.router.NewCall()
	c.Op = routing.Op{Key: q.Span.Start, Request: kv.Request{Scan: &q}}
	c.Start(f.ctx)
	a := f.finish(p, c)
	if a.err == nil {
		a.err = f.readPrevious(a.answer.Changes)
	}
	return a
}

// readPrevious adds the previous values to changes, in reads of about a page.
func (f *Feed) readPrevious(changes []kv.Changed) *kv.Error {
	const keysMax = 256
	for n := 1; len(changes) > 0; {
		at := changes[0].Version
		var keys []kv.Key
		for i := 0; i < min(n, len(changes)) && changes[i].Version == at; i++ {
			keys = append(keys, changes[i].Key)
		}
		// The keys were all written at one timestamp, so the state just below it has their previous
		// values. Their sizes are unknown, so the number of keys starts at 1 and adapts. After
		// Limit, found is empty, and the first half of the same keys is read next.
		found, _, err := f.router.ReadMany(f.ctx, keys, From{At: at - 1}, nil)
		if err != nil && (err.Kind != kv.Limit || len(keys) == 1) {
			return err
		}
		size := 0
		for i := range found {
			size += len(found[i].Row.Value)
			if found[i].Ok {
				changes[i].Previous = &found[i].Row
			}
		}
		changes, n = changes[len(found):], min(2*len(keys), keysMax)
		if err != nil || size > kv.ScanPageBytesMax/2 {
			n = max(len(keys)/2, 1)
		}
	}
	return nil
}

// take merges a response into the feed. After a transient error it pauses and returns nil, so that
// the request is retried.
func (f *Feed) take(a feedAnswer) *kv.Error {
	if a.err == nil {
		// One change often finds its partition through the long poll, and says nothing about the next.
		f.busy[a.span] = len(a.answer.Changes) > 0 && a.sent.Feed.Wait == 0
		f.merged.Answered(a.span, a.sent, &a.answer)
		return nil
	}
	switch {
	case f.ctx.Err() != nil:
		return f.router.contextError(f.ctx, nil)
	case a.err.Kind == kv.NotFound:
		return kv.Errorf(kv.NotFound, "keyspace %q has been dropped: there will be no more changes",
			f.query.Keyspace.Name)
	case !isTransient(a.err):
		return a.err
	}
	f.router.log.Debug("change feed is waiting for a partition",
		"key", a.span.Span.Start, "error", a.err)
	if f.query.OnWait != nil {
		f.query.OnWait(a.err)
	}
	f.router.pause(f.ctx, 0)
	return nil
}

// isTransient reports whether an error may resolve by itself soon.
func isTransient(err *kv.Error) bool {
	switch err.Kind {
	case kv.Unavailable, kv.Timeout, kv.Ambiguous, kv.NotLeader, kv.WrongPartition, kv.DiskFull:
		return true
	}
	return false
}

// wait starts the missing long polls and blocks until a partition responds or timer fires. timer
// may be nil.
func (f *Feed) wait(timer <-chan time.Time) *kv.Error {
	for _, p := range f.merged.Waiting() {
		if f.waits[p] {
			continue
		}
		f.waits[p] = true
		c := f.router.NewCall()
		c.Op = f.op(p, 0)
		f.run.Go(func() {
			began := time.Now()
			c.Start(f.ctx)
			a := f.finish(p, c)
			if left := feedEvery - time.Since(began); left > 0 && len(a.answer.Changes) == 0 {
				// Limit the polling rate when the partition changes outside the feed's range.
				f.router.Wait(f.ctx, left)
			}
			select {
			case f.heard <- a:
			case <-f.ctx.Done():
			}
		})
	}
	select {
	case a := <-f.heard:
		delete(f.waits, a.span)
		return f.take(a)
	case <-timer:
		return nil
	case <-f.ctx.Done():
		return f.router.contextError(f.ctx, nil)
	}
}
