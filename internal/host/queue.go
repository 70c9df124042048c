package host

import (
	"sync"
	"sync/atomic"
)

// queue is a multi-producer, single-consumer queue. The consumer takes all queued items at once, up
// to an optional size limit.
type queue[T any] struct {
	mu     sync.Mutex
	filled sync.Cond
	items  []T
	closed bool
	idle   bool // the consumer is waiting; the next put wakes it

	size  func(T) int64 // size of an item in bytes; nil if sizes are not tracked
	max   int64         // batch size limit; a single item may exceed it
	bytes atomic.Int64  // total size of items; written under mu
	taken atomic.Int64  // size of the consumer's current batch; written under mu
}

func newQueue[T any]() *queue[T] {
	q := &queue[T]{}
	q.filled.L = &q.mu
	return q
}

// newSizedQueue returns a queue whose batches are limited to max bytes.
func newSizedQueue[T any](size func(T) int64, max int64) *queue[T] {
	q := newQueue[T]()
	q.size = size
	q.max = max
	return q
}

// put appends items to the queue. It drops them if the queue is closed.
func (q *queue[T]) put(items ...T) {
	bytes := q.sum(items)
	q.mu.Lock()
	if !q.closed {
		q.items = append(q.items, items...)
		q.bytes.Add(bytes)
	}
	wake := q.idle && len(q.items) > 0
	q.idle = q.idle && !wake
	q.mu.Unlock()
	if wake {
		q.filled.Signal()
	}
}

// sum returns the total size of items.
func (q *queue[T]) sum(items []T) (n int64) {
	if q.size != nil {
		for _, x := range items {
			n += q.size(x)
		}
	}
	return n
}

// take blocks until the queue has items and returns as many as fit in a batch. buf must be empty
// and is reused as a buffer. ok is false once the queue is closed and empty.
func (q *queue[T]) take(buf []T) (items []T, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.items) == 0 {
		q.taken.Store(0)
		if q.closed {
			return buf, false
		}
		q.idle = true
		q.filled.Wait()
	}
	q.idle = false
	return q.takeLocked(buf), true
}

// poll is take without waiting. It returns no items if the queue is empty.
func (q *queue[T]) poll() []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.takeLocked(nil)
}

func (q *queue[T]) takeLocked(buf []T) (items []T) {
	if q.bytes.Load() > q.max {
		return q.takeFirst(buf)
	}
	items = q.items
	q.items = buf[:0]
	q.taken.Store(q.bytes.Swap(0))
	return items
}

// takeFirst moves as many items to buf as fit in a batch, and at least one.
func (q *queue[T]) takeFirst(buf []T) []T {
	n, bytes := 0, int64(0)
	for _, x := range q.items {
		size := q.size(x)
		if n > 0 && bytes+size > q.max {
			break
		}
		n, bytes = n+1, bytes+size
	}
	q.taken.Store(bytes)
	q.bytes.Add(-bytes)
	buf = append(buf[:0], q.items[:n]...)
	left := copy(q.items, q.items[n:])
	clear(q.items[left:])
	q.items = q.items[:left]
	return buf
}

// takeMore appends the items queued since the last take to items, without blocking. It appends
// nothing if the combined size would exceed the batch limit.
func (q *queue[T]) takeMore(items []T) []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.load() > q.max {
		return items
	}
	items = append(items, q.items...)
	clear(q.items)
	q.items = q.items[:0]
	q.taken.Add(q.bytes.Swap(0))
	return items
}

// len returns the number of queued items.
func (q *queue[T]) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items)
}

// load returns the size of the queued items plus that of the consumer's current batch. It takes no
// lock.
func (q *queue[T]) load() int64 { return q.bytes.Load() + q.taken.Load() }

// close stops accepting items. The consumer still receives those already queued.
func (q *queue[T]) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.filled.Broadcast()
}
