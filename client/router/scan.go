package router

import (
	"bytes"
	"context"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
)

// ScanQuery is what a scan or a count goes over: user keys [Start, End) of one keyspace.
type ScanQuery struct {
	Keyspace   kv.Keyspace
	Start, End []byte // empty End = no upper bound
	From
	Reverse  bool
	KeysOnly bool
	Limit    int    // 0 = none
	Alone    bool   // nobody reads more at the scan's timestamp
	Meter    *Meter // nil: nobody measures
}

// Pages of a scan: enough to make the cost of a request small, few enough that neither the server nor
// this process is busy with one for long: a put beside scans waits for it (measured: 1 MiB
// pages made its median 6.4 times longer, 128 KiB pages 2.1 times).
const scanPageBytes = 128 << 10

// Spans is the query as spans of full keys, each sorted in itself: one for a range
// keyspace, one for each bucket of a hash keyspace.
func (q *ScanQuery) Spans() []kv.Span {
	if q.Keyspace.Scheme != kv.SchemeHash {
		s := kv.Span{Start: kv.MakeKey(q.Keyspace.ID, q.Start), End: kv.MakeKey(q.Keyspace.ID, q.End)}
		if len(q.End) == 0 {
			s.End = kv.PrefixEnd(kv.MakeKey(q.Keyspace.ID, nil))
		}
		return []kv.Span{s}
	}
	spans := make([]kv.Span, 0, q.Keyspace.Partitions)
	for b := range q.Keyspace.Partitions {
		s := kv.Span{
			Start: kv.MakeHashKey(q.Keyspace.ID, uint16(b), q.Start),
			End:   kv.MakeHashKey(q.Keyspace.ID, uint16(b), q.End),
		}
		if len(q.End) == 0 {
			s.End = kv.PrefixEnd(kv.MakeHashKey(q.Keyspace.ID, uint16(b), nil))
		}
		spans = append(spans, s)
	}
	return spans
}

// page is one answer of a scan. Its rows alias the message that brought them.
type page struct {
	rows  []kv.Row
	count int64
	at    kv.Timestamp
	held  session.Held // of newest versions
	rest  kv.Span      // empty: nothing is left
	err   *kv.Error
}

// fetch is a page on its way.
type fetch struct {
	call    *ClientCall
	span    kv.Span
	reverse bool
}

// fetch asks for the next page of a span. It does not wait; page must follow.
func (r *Router) fetch(ctx context.Context, q *ScanQuery, s kv.Span, at kv.Timestamp, rows int, count bool) fetch {
	f := r.prepareFetch(q, s, at, rows, count)
	f.call.Start(ctx)
	return f
}

// fetcher is fetch before anything is sent.
func (r *Router) prepareFetch(q *ScanQuery, s kv.Span, at kv.Timestamp, rows int, count bool) fetch {
	c := r.NewCall()
	c.Meter = q.Meter
	from := q.From.Known(at)
	c.Op = session.Op{
		Key: s.Start, Anywhere: from.anywhere(r),
		Request: kv.Request{Scan: &kv.Scan{
			Span: s, Timestamp: at, Reverse: q.Reverse, KeysOnly: q.KeysOnly, CountOnly: count, Keys: rows, Bytes: scanPageBytes, Newest: from.Newest, Stale: from.Stale,
		}},
	}
	if q.Reverse {
		c.Op.Key, c.Op.Before = s.End, true
	}
	return fetch{call: c, span: s, reverse: q.Reverse}
}

// page waits for the page.
func (f fetch) page(ctx context.Context) page {
	c := f.call
	defer c.Release()
	a, err := c.Finish(ctx)
	if err != nil {
		return page{err: err}
	}
	p := page{rows: a.Rows, count: a.Count, at: a.Timestamp, held: session.HeldBy(a, c.started.observed), rest: rest(f.span, c.Sent().Scan.Span, a.Resume, f.reverse)}
	if len(p.rows) == 1 {
		p.rows = []kv.Row{a.Rows[0]} // a single row lies in the call's own memory
	}
	return p
}

// rest is what is left of a span when an answer went over the part sent, up to resume.
func rest(whole, sent kv.Span, resume kv.Key, reverse bool) kv.Span {
	if reverse {
		whole.End = sent.Start
		if resume != nil {
			whole.End = bytes.Clone(resume)
		}
		return whole
	}
	whole.Start = sent.End
	if resume != nil {
		whole.Start = bytes.Clone(resume)
	}
	return whole
}

// cursor goes over one span, and has the next page fetched while the present one is read.
type cursor struct {
	scan *Scan
	rows []kv.Row
	rest kv.Span
	next fetch // call nil: nothing is being fetched

	newest []kv.Row // the first pages, if they are tried without a draw
	unread kv.Span  // what lies behind them
}

// start begins to fetch the next page.
func (c *cursor) start() { c.prepare().Start(c.scan.ctx) }

// prepare is start before anything is sent.
func (c *cursor) prepare() *ClientCall {
	s := c.scan
	c.next = s.router.prepareFetch(&s.query, c.rest, s.at, s.pageRows(), false)
	s.pagesInFlight++
	return c.next.call
}

// startAll begins to fetch the next pages of as many cursors as may be under way, together, and returns the others.
func (s *Scan) startAll(of []*cursor) (rest []*cursor) {
	n := min(len(of), parallelMax-s.pagesInFlight)
	calls := make([]*ClientCall, 0, n)
	for _, c := range of[:n] {
		calls = append(calls, c.prepare())
	}
	s.router.startAll(s.ctx, calls)
	return of[n:]
}

// ahead begins to fetch the next page, if there is one and few enough are under way.
func (c *cursor) prefetch() {
	if c.next.call == nil && !c.rest.IsEmpty() && c.scan.pagesInFlight < parallelMax {
		c.start()
	}
}

// finish waits for the page that is being fetched.
func (c *cursor) finish() *kv.Error {
	p := c.next.page(c.scan.ctx)
	c.next = fetch{}
	c.scan.pagesInFlight--
	if p.err != nil {
		return p.err
	}
	c.rows, c.rest = p.rows, p.rest
	if c.scan.at == 0 {
		c.scan.at = p.at
	}
	return nil
}

// fill makes rows hold something, unless the span is done.
func (c *cursor) fill() *kv.Error {
	for len(c.rows) == 0 && (c.next.call != nil || !c.rest.IsEmpty()) {
		if c.next.call == nil {
			c.start()
		}
		if err := c.finish(); err != nil {
			return err
		}
	}
	return nil
}

// more has the next page fetched if it is likely to be needed.
func (c *cursor) maybePrefetch() {
	if c.scan.wantsMore(len(c.rows)) {
		c.prefetch()
	}
}

// wantsMore reports whether it is likely that more than a page of rows from each span is
// needed: then the next one is fetched while this one is read.
func (s *Scan) wantsMore(rows int) bool {
	spans := 1
	if s.query.Keyspace.Scheme == kv.SchemeHash {
		spans = s.query.Keyspace.Partitions
	}
	return s.query.Limit == 0 || s.left > rows*spans
}
