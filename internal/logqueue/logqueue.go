// Package logqueue separates the goroutines that log from a destination that may be slow or stalled.
// Adding an item never waits: an item that does not fit is dropped and counted.
package logqueue

import (
	"sync"
	"time"
)

// Batch holds the items that were added while the previous batch was delivered.
type Batch[T any] struct {
	Items []T
	// Dropped counts the items that did not fit during that time. A queue regains room only between
	// batches, so they belong after Items, unless an item was small enough to fit where a larger did not.
	Dropped int
	Last    bool // the queue is closed, and no batch follows
}

// Queue is a queue of limited size with one delivering goroutine. It is safe for concurrent use.
type Queue[T any] struct {
	sizeMax int
	wake    chan struct{} // capacity 1
	closing chan struct{}
	done    chan struct{}

	mu   sync.Mutex
	next Batch[T]
	size int // includes the batch that is being delivered
}

// New returns a queue whose items' sizes add up to at most sizeMax. The caller must start Deliver.
func New[T any](sizeMax int) *Queue[T] {
	return &Queue[T]{
		sizeMax: sizeMax,
		wake:    make(chan struct{}, 1),
		closing: make(chan struct{}),
		done:    make(chan struct{}),
	}
}

// Add queues an item, or returns false if the queue is full or closed.
func (q *Queue[T]) Add(item T, size int) bool {
	defer q.Wake()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next.Last || q.size+size > q.sizeMax {
		q.next.Dropped++
		return false
	}
	q.next.Items = append(q.next.Items, item)
	q.size += size
	return true
}

// Wake causes the delivery of another batch, even if that is empty.
func (q *Queue[T]) Wake() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Deliver passes each batch to deliver, and returns after the last. It needs a goroutine of its own.
func (q *Queue[T]) Deliver(deliver func(Batch[T])) {
	defer close(q.done)
	for range q.wake {
		q.mu.Lock()
		batch, size := q.next, q.size
		q.next = Batch[T]{Last: batch.Last}
		q.mu.Unlock()
		deliver(batch)
		if batch.Last {
			return
		}
		q.mu.Lock()
		q.size -= size
		q.mu.Unlock()
	}
}

// Close waits until the remaining items are delivered. After the timeout it returns anyway, so that a
// stalled destination cannot block a shutdown. It may be called more than once.
func (q *Queue[T]) Close(timeout time.Duration) {
	q.mu.Lock()
	if !q.next.Last {
		q.next.Last = true
		close(q.closing)
	}
	q.mu.Unlock()
	q.Wake()
	select {
	case <-q.done:
	case <-time.After(timeout):
	}
}

// Closing returns a channel that is closed when Close is called.
func (q *Queue[T]) Closing() <-chan struct{} { return q.closing }

// Done returns a channel that is closed when the last batch has been delivered.
func (q *Queue[T]) Done() <-chan struct{} { return q.done }
