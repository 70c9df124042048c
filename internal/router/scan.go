package router

import (
	"bytes"
	"context"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// ScanQuery selects the user keys [Start, End) of one keyspace for a scan or a count.
type ScanQuery struct {
	Keyspace   kv.Keyspace
	Start, End []byte // an empty End means no upper bound
	From
	Reverse  bool
	KeysOnly bool
	estimate bool   // see Router.EstimateSize
	Limit    int    // 0 means no limit
	Alone    bool   // no other read will use the scan's timestamp
	Urgent   bool   // use few, large pages, because a busy node throttles each page for a second
	Meter    *Meter // optional
	// Borrow lets the scan reuse the memory of its pages. A row is then valid only until the next call
	// of Next or Close, and Next must not be called after Close.
	Borrow bool
}

// scanPageBytes is the size of a scan page. It is large enough to amortize the cost of a request,
// and small enough not to occupy the server or this process for long. Concurrent puts wait for a
// page: their median latency was measured at 6.4 times the normal value with 1 MiB pages, and 2.1
// times with 128 KiB pages.
const scanPageBytes = 128 << 10

// A scan without a limit may be abandoned after a few rows, so its first page is small. The buckets
// of a hash keyspace share that page, down to a minimum for each. Only one page is small, because
// each further step would cost all longer scans another round trip.
const (
	firstPageBytes       = 16 << 10
	firstBucketPageBytes = 4 << 10
)

// smallPageBytes returns the size of the first page of a span, if the query has no limit.
func (q *ScanQuery) smallPageBytes() int {
	n := firstPageBytes
	if q.Keyspace.Scheme == kv.SchemeHash {
		n = max(firstBucketPageBytes, n/q.Keyspace.Partitions)
	}
	return min(n, q.pageBytes())
}

// pageBytes returns the size of the query's pages. The buckets of a hash keyspace share one large
// page, because their pages are in memory together.
func (q *ScanQuery) pageBytes() int {
	switch {
	case !q.Urgent:
		return scanPageBytes
	case q.Keyspace.Scheme == kv.SchemeHash:
		return max(scanPageBytes, kv.ScanPageBytesMax/q.Keyspace.Partitions)
	}
	return kv.ScanPageBytesMax
}

// Spans converts the query to spans of full keys: one for a range keyspace, or one per bucket for a
// hash keyspace. Within each span, full keys sort like user keys.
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

// page is one scan response. Its rows alias the message buffer.
type page struct {
	rows    []kv.Row
	buffer  []byte // the message buffer, if it is pooled
	size    Size   // of a count
	at      kv.Timestamp
	held    routing.Held // when the rows were valid, if read without a timestamp
	rest    kv.Span      // the remaining span; empty at the end
	partial bool         // rest begins in the same partition
	err     *kv.Error
}

// fetch is a page request in flight.
type fetch struct {
	call    *ClientCall
	span    kv.Span
	reverse bool
}

// fetch requests the next page of a span without blocking. The caller must then call page.
func (r *Router) fetch(ctx context.Context, q *ScanQuery, s kv.Span, at kv.Timestamp, rows int, count bool) fetch {
	f := r.prepareFetch(q, s, at, rows, count)
	f.call.Start(ctx)
	return f
}

// prepareFetch builds a page request without sending it.
func (r *Router) prepareFetch(q *ScanQuery, s kv.Span, at kv.Timestamp, rows int, count bool) fetch {
	c := r.NewCall()
	c.Meter = q.Meter
	c.borrows = q.Borrow
	from := q.From.Known(at)
	c.Op = routing.Op{
		Key: s.Start, Anywhere: from.anywhere(r),
		Request: kv.Request{Scan: &kv.Scan{
			Span:      s,
			Timestamp: at,
			Reverse:   q.Reverse,
			KeysOnly:  q.KeysOnly,
			CountOnly: count,
			Estimate:  q.estimate,
			Keys:      rows,
			Bytes:     q.pageBytes(),
			Newest:    from.Newest,
			Stale:     from.Stale,

			ExpiryOptions: from.ExpiryOptions,
		}},
	}
	if q.Reverse {
		c.Op.Key = s.End
		c.Op.Before = true
	}
	return fetch{call: c, span: s, reverse: q.Reverse}
}

// page waits for the response and releases the call.
func (f fetch) page(ctx context.Context) page {
	c := f.call
	defer c.Release()
	a, err := c.Finish(ctx)
	if err != nil {
		return page{err: err}
	}
	p := page{
		rows:    a.Rows,
		buffer:  c.borrowed,
		size:    Size{Keys: a.Count, Bytes: a.Size, Sampled: a.Sampled},
		at:      a.Timestamp,
		held:    routing.HeldBy(a, c.started.observed),
		rest:    rest(f.span, c.Sent().Scan.Span, a.Resume, f.reverse),
		partial: a.Resume != nil,
	}
	if len(p.rows) == 1 {
		p.rows = []kv.Row{a.Rows[0]} // a single row is stored inline in the call
	}
	return p
}

// rest returns the part of whole that remains after a response has covered sent, up to resume.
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

// cursor iterates over one span, and prefetches the next page while the current page is consumed.
type cursor struct {
	scan    *Scan
	rows    []kv.Row
	rest    kv.Span
	next    fetch // next.call is nil if no request is in flight
	ahead   lookahead
	buffers [][]byte // the pooled buffers that rows and newest alias

	// small is set until a scan without a limit has received rows of this span.
	small bool
	// screened is set if the next page is from a partition that has found no overdue keys in the span.
	screened bool
	// prefetchAt is the number of rows left in rows at which the next page is requested.
	prefetchAt int

	newest []kv.Row // rows read so far by a scan of the newest versions
	unread kv.Span  // the part of the span after the rows in newest
}

// start requests the next page.
func (c *cursor) start() { c.prepare().Start(c.scan.ctx) }

// prepare builds the request for the next page without sending it.
func (c *cursor) prepare() *ClientCall {
	s := c.scan
	c.next = s.router.prepareFetch(&s.query, c.rest, s.at, s.pageRows(), false)
	if c.screened {
		c.next.call.Op.Request.Scan.Present = false
	}
	if c.small {
		c.next.call.Op.Request.Scan.Bytes = s.query.smallPageBytes()
	}
	s.pagesInFlight++
	return c.next.call
}

// startAll requests the next pages of as many cursors as parallelMax allows, in one batch. It
// returns the remaining cursors.
func (s *Scan) startAll(of []*cursor) (rest []*cursor) {
	n := min(len(of), parallelMax-s.pagesInFlight)
	calls := make([]*ClientCall, 0, n)
	for _, c := range of[:n] {
		calls = append(calls, c.prepare())
	}
	s.router.startAll(s.ctx, calls)
	return of[n:]
}

// prefetch requests the next page if there is one and parallelMax allows it.
func (c *cursor) prefetch() {
	if c.next.call == nil && !c.rest.IsEmpty() && c.scan.pagesInFlight < parallelMax {
		c.start()
	}
}

// finish waits for the page in flight.
func (c *cursor) finish() *kv.Error {
	p := c.next.page(c.scan.ctx)
	c.next = fetch{}
	c.scan.pagesInFlight--
	if p.err != nil {
		return p.err
	}
	c.release()
	c.keep(p)
	c.rows = p.rows
	c.rest = p.rest
	c.screened = p.partial
	c.prefetchAt = len(p.rows)
	if c.small && len(c.rows) > 0 {
		c.small = false
		c.prefetchAt = len(c.rows) / 2 // the caller may stop before that
	}
	c.ahead.emptyPages++
	if len(c.rows) > 0 {
		c.ahead.emptyPages = 0
	}
	c.skipEmpty()
	if c.scan.at == 0 {
		c.scan.at = p.at
	}
	return nil
}

// keep takes over the buffer of a page.
func (c *cursor) keep(p page) {
	if p.buffer != nil {
		c.buffers = append(c.buffers, p.buffer)
	}
}

// release recycles the buffers of all pages received so far.
func (c *cursor) release() {
	for _, b := range c.buffers {
		recycle(b)
	}
	c.buffers = nil
}

// fill fetches pages until c.rows is not empty or the span is exhausted.
func (c *cursor) fill() *kv.Error {
	for len(c.rows) == 0 && (c.next.call != nil || !c.rest.IsEmpty()) {
		if c.next.call == nil {
			c.start()
		}
		if err := c.finish(); err != nil {
			return err
		}
		c.lookAhead()
	}
	return nil
}

// maybePrefetch prefetches the next page if it is due, and likely to be needed.
func (c *cursor) maybePrefetch() {
	if len(c.rows) == c.prefetchAt && c.scan.wantsMore(len(c.rows)) {
		c.prefetch()
	}
}

// wantsMore reports whether the scan is likely to need more than the given number of rows from each
// span.
func (s *Scan) wantsMore(rows int) bool {
	spans := 1
	if s.query.Keyspace.Scheme == kv.SchemeHash {
		spans = s.query.Keyspace.Partitions
	}
	return s.query.Limit == 0 || s.left > rows*spans
}
