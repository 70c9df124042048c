// Package fairqueue lets the work of other partitions overtake one large work item, such as writing
// a commit of tens of MiB to the log or applying it to the engine. The work of each partition stays
// in order.
package fairqueue

import "github.com/kvd-db/kvd/kv"

// Kind determines which earlier work items an item must wait for.
type Kind uint8

const (
	// Small work waits only for earlier work of its partition.
	Small Kind = iota
	// Large work runs in the background, one item at a time.
	Large
	// Ordered work waits for all earlier work.
	Ordered
)

// Line is a queue that holds a large work item and the items that must wait for it. It is not safe
// for concurrent use.
type Line[T any] struct {
	// Classify returns an item's kind and its partition. The partition is 0 if the item has none.
	Classify func(T) (Kind, kv.PartitionID)
	// Size returns an item's size in bytes.
	Size func(T) int64

	bytes      int64
	held       []T // in arrival order; the first is of kind Large
	started    bool
	partitions map[kv.PartitionID]bool // partitions that have an item in held
}

// Admit queues the large items and those that must wait for one, and returns the others, which can
// run now. The result reuses the items slice.
func (l *Line[T]) Admit(items []T) []T {
	ready := items[:0]
	for _, x := range items {
		kind, p := l.Classify(x)
		// A large item is always held, so that Start hands it out. A small item overtakes the held
		// ones unless one of them belongs to its partition. An item that is held blocks its own
		// partition in turn, which keeps each partition in order.
		if kind != Large && (len(l.held) == 0 || kind == Small && !l.partitions[p]) {
			ready = append(ready, x)
			continue
		}
		if l.partitions == nil {
			l.partitions = map[kv.PartitionID]bool{}
		}
		l.held = append(l.held, x)
		l.partitions[p] = p != 0
		l.bytes += l.Size(x)
	}
	clear(items[len(ready):])
	return ready
}

// Start returns the large item at the front of the queue. ok is false if there is none or it has
// already been started. The caller must have finished all items that Admit returned.
func (l *Line[T]) Start() (x T, ok bool) {
	if len(l.held) == 0 || l.started {
		return x, false
	}
	l.started = true
	return l.held[0], true
}

// Finish removes the completed large item from the queue, and returns the queued items that can now
// run.
//
// The items are admitted again in their order of arrival, so the next large one moves to the front
// and again holds back those that must follow it.
func (l *Line[T]) Finish() []T {
	waiting := l.held[1:]
	clear(l.held[:1])
	clear(l.partitions)
	l.held = nil
	l.bytes = 0
	l.started = false
	return l.Admit(waiting)
}

// Busy reports whether a large item is queued or in progress.
func (l *Line[T]) Busy() bool { return len(l.held) > 0 }

// Bytes returns the total size of the queued items, including the large one in progress.
func (l *Line[T]) Bytes() int64 { return l.bytes }
