package router

import (
	"bytes"
	"container/heap"
	"context"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// Scan iterates over rows in key order, across partitions and at a single timestamp. It is not safe
// for concurrent use. The caller must call Close.
type Scan struct {
	router        *Router
	query         ScanQuery
	ctx           context.Context // context of the page requests
	cancel        context.CancelFunc
	at            kv.Timestamp
	heap          cursors
	begun         bool
	moved         bool // the top cursor has advanced, so the heap needs fixing
	left          int  // rows remaining, if there is a limit
	pagesInFlight int
	all           []*cursor
	hold          *Hold // protects the scan's timestamp from GC once it is known
}

// cursors is a container/heap ordered by the user key of each cursor's next row.
type cursors struct {
	all     []*cursor
	prefix  int // bytes before the user key
	reverse bool
}

func (h *cursors) Len() int      { return len(h.all) }
func (h *cursors) Swap(i, j int) { h.all[i], h.all[j] = h.all[j], h.all[i] }
func (h *cursors) Push(x any)    { h.all = append(h.all, x.(*cursor)) }
func (h *cursors) Less(i, j int) bool {
	c := bytes.Compare(h.all[i].rows[0].Key[h.prefix:], h.all[j].rows[0].Key[h.prefix:])
	if h.reverse {
		return c > 0
	}
	return c < 0
}

func (h *cursors) Pop() any {
	last := h.all[len(h.all)-1]
	h.all = h.all[:len(h.all)-1]
	return last
}

// slots runs functions with bounded concurrency.
type slots struct {
	free chan struct{}
	wg   sync.WaitGroup
}

// Go runs f on a new goroutine once a slot is free.
func (s *slots) Go(f func()) {
	s.wg.Go(func() {
		s.free <- struct{}{}
		defer func() { <-s.free }()
		f()
	})
}

// Scan creates a scan. No request is sent before the first call of Next.
func (r *Router) Scan(ctx context.Context, q ScanQuery) *Scan {
	s := &Scan{router: r, query: q, at: q.At, left: q.Limit}
	s.ctx, s.cancel = context.WithCancel(ctx)
	s.heap = cursors{prefix: kv.KeyspacePrefixBytes, reverse: q.Reverse}
	if q.Keyspace.Scheme == kv.SchemeHash {
		s.heap.prefix += kv.BucketBytes
	}
	return s
}

// pageRows returns the row limit of a page request, or 0 for no limit. Each bucket of a hash
// keyspace gets slightly more than an equal share of the scan's limit, and fetches another page if
// that is not enough.
func (s *Scan) pageRows() int {
	if s.query.Limit == 0 {
		return 0
	}
	n := s.left
	if s.query.Keyspace.Scheme == kv.SchemeHash {
		n = min(n, kv.ScanPageKeysMax*s.query.Keyspace.Partitions) // so that the sum cannot overflow
		n = n/s.query.Keyspace.Partitions + n/(2*s.query.Keyspace.Partitions) + 4
	}
	return min(n, kv.ScanPageKeysMax)
}

// Timestamp returns the read timestamp of the scan, or 0 before the first page has arrived.
func (s *Scan) Timestamp() kv.Timestamp { return s.at }

// Next returns the next row, or false at the end. The row aliases a message buffer.
func (s *Scan) Next() (kv.Row, bool, *kv.Error) {
	if s.query.Limit > 0 && s.left == 0 {
		return kv.Row{}, false, nil
	}
	if err := s.settle(); err != nil {
		return kv.Row{}, false, err
	}
	if s.heap.Len() == 0 {
		return kv.Row{}, false, nil
	}
	c := s.heap.all[0]
	row := c.rows[0]
	c.rows = c.rows[1:]
	s.moved = true
	s.left--
	return row, true, nil
}

// settle restores the heap order. It may wait for a page.
//
// Next leaves this step to its following call, because receiving a page recycles the buffer that
// the row it returns may alias.
func (s *Scan) settle() *kv.Error {
	if !s.begun {
		s.begun = true
		if err := s.beginPresent(); err != nil {
			return err
		}
		for _, c := range s.all {
			if len(c.rows) > 0 {
				s.heap.all = append(s.heap.all, c)
				c.maybePrefetch()
			}
		}
		heap.Init(&s.heap)
		return nil
	}
	if !s.moved {
		return nil
	}
	c := s.heap.all[0]
	if len(c.rows) == 0 {
		if err := c.fill(); err != nil {
			return err
		}
	}
	c.maybePrefetch()
	s.moved = false
	if len(c.rows) == 0 {
		heap.Pop(&s.heap)
		return nil
	}
	heap.Fix(&s.heap, 0)
	return nil
}

// begin fetches the first page of every span.
func (s *Scan) begin() *kv.Error {
	for _, span := range s.router.spans(&s.query) {
		if !span.IsEmpty() {
			s.all = append(s.all, &cursor{scan: s, rest: span, small: s.query.Limit == 0})
		}
	}
	ok, err := s.beginNewest()
	if !ok && err == nil {
		err = s.beginAt()
	}
	return err
}

// beginAt fetches the first pages at a single timestamp. If there is no timestamp yet, the first
// request obtains it and the others wait.
func (s *Scan) beginAt() *kv.Error {
	waiting := s.all
	if s.at == 0 && len(s.all) > 0 {
		s.all[0].start()
		if err := s.all[0].finish(); err != nil {
			return err
		}
		waiting = s.all[1:]
	}
	if s.at != 0 {
		s.hold = s.router.Hold(s.at)
	}
	// A first bucket with at most one row suggests that many buckets are empty.
	if len(waiting) > parallelMax && len(s.all[0].rows) <= 1 && s.all[0].rest.IsEmpty() && s.looksAhead() {
		waiting = s.withoutEmpty(waiting)
	}
	for _, c := range s.all {
		if c.next.call == nil && len(c.rows) == 0 {
			waiting = s.startAll(waiting)
		}
		if err := c.fill(); err != nil {
			return err
		}
	}
	return nil
}

// Close ends the scan and cancels its requests.
func (s *Scan) Close() {
	s.cancel()
	s.endCursors()
}

// endCursors waits for the pages in flight, and releases them.
func (s *Scan) endCursors() {
	s.hold.Release()
	s.hold = nil
	for _, c := range s.all {
		if c.next.call != nil {
			_ = c.finish()
		}
		c.release()
	}
}
