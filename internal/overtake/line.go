// Package overtake lets the work of other partitions pass one large piece of work, such as the log
// write or the apply of a commit of tens of MiB. The work of each partition stays in order.
package overtake

import "github.com/kvd-db/kvd/kv"

// Kind says how an item is ordered.
type Kind uint8

const (
	// Small work waits only for earlier work of its partition.
	Small Kind = iota
	// Large work runs in the background, one item at a time.
	Large
	// Ordered work waits for all earlier work.
	Ordered
)

// Line holds back the items that must wait for a large one. It is not safe for concurrent use.
type Line[T any] struct {
	// Classify returns an item's kind and its partition, or 0 if it has none.
	Classify func(T) (Kind, kv.PartitionID)
	// Size returns an item's bytes.
	Size func(T) int64

	bytes      int64
	held       []T // the first one is large
	started    bool
	partitions map[kv.PartitionID]bool // of the held items
}

// Admit removes the items that must wait, in place, and returns those that can run now.
func (l *Line[T]) Admit(items []T) []T {
	ready := items[:0]
	for _, x := range items {
		kind, p := l.Classify(x)
		if kind != Large && (len(l.held) == 0 || kind == Small && !l.partitions[p]) {
			ready = append(ready, x)
			continue
		}
		if l.partitions == nil {
			l.partitions = map[kv.PartitionID]bool{}
		}
		l.held, l.partitions[p] = append(l.held, x), p != 0
		l.bytes += l.Size(x)
	}
	clear(items[len(ready):])
	return ready
}

// Start returns the large item that is due, once. The caller must have finished all admitted items.
func (l *Line[T]) Start() (x T, ok bool) {
	if len(l.held) == 0 || l.started {
		return x, false
	}
	l.started = true
	return l.held[0], true
}

// Finish ends the large item, and returns the items that can run now.
func (l *Line[T]) Finish() []T {
	waiting := l.held[1:]
	clear(l.held[:1])
	clear(l.partitions)
	l.held, l.bytes, l.started = nil, 0, false
	return l.Admit(waiting)
}

// Busy reports whether a large item is due or in progress.
func (l *Line[T]) Busy() bool { return len(l.held) > 0 }

// Bytes returns the size of all held items, including the large one in progress.
func (l *Line[T]) Bytes() int64 { return l.bytes }
