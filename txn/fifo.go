package txn

// FIFO is a queue that reuses its memory. The zero value is empty.
type FIFO[T any] struct {
	items []T
	head  int
}

// Len returns the number of items.
func (q *FIFO[T]) Len() int { return len(q.items) - q.head }

// Push appends an item to the queue.
func (q *FIFO[T]) Push(x T) {
	if q.head > 0 && len(q.items) == cap(q.items) && q.head >= len(q.items)/2 {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items = q.items[:n]
		q.head = 0
	}
	q.items = append(q.items, x)
}

// At returns a pointer to the i-th item from the front. It is valid until the next Push or Pop.
func (q *FIFO[T]) At(i int) *T { return &q.items[q.head+i] }

// Pop removes and returns the first item. It returns false if the queue is empty.
func (q *FIFO[T]) Pop() (x T, ok bool) {
	if q.head == len(q.items) {
		return x, false
	}
	var zero T
	x = q.items[q.head]
	q.items[q.head] = zero
	q.head++
	if q.head == len(q.items) {
		q.items = q.items[:0]
		q.head = 0
	}
	return x, true
}
