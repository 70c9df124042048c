// Package memory is the budget of a node for memory whose size clients control: request bodies,
// responses, watch buffers and waiting calls. docs/design/memory.md has the rules.
//
// Every charge belongs to a class. A class has a floor that no other class can take; the rest of the
// budget is shared. A caller waits only while it holds no bulk memory of this node, and a request
// that was forwarded waits only for a floor, so nodes that forward to each other cannot deadlock.
package memory

import (
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// Class says which floor a charge uses.
type Class uint8

// The classes.
const (
	// Small is for calls in flight and for short bodies and responses. It never waits.
	Small Class = iota
	// Standing is for memory that may be held indefinitely: open streams, waiting calls, watch
	// buffers. It never waits, and takes at most half of the shared memory.
	Standing
	// Page is for requests that this node serves itself and that fit the floor. Its holders wait only
	// for the disk and the network.
	Page
	// Bulk is for everything else. It has no floor.
	Bulk
	classes
)

var classNames = [classes]string{"small", "standing", "page", "bulk"}

func (c Class) String() string { return classNames[c] }

// SmallBytesMax is the largest amount that counts as small.
const SmallBytesMax = 256 << 10

// Budget accounts for the memory of one node. A nil Budget grants everything.
type Budget struct {
	floor  [classes]int64
	shared int64

	mu      sync.Mutex
	used    [classes]int64
	queue   queue
	refused uint64
}

// New returns a budget of the given size.
func New(bytes int64) *Budget {
	b := &Budget{floor: [classes]int64{Small: bytes / 16, Standing: bytes / 16, Page: bytes / 8}}
	b.shared = bytes - b.floor[Small] - b.floor[Standing] - b.floor[Page]
	return b
}

// Max is the most that one charge can hold.
func (b *Budget) Max() int64 {
	if b == nil {
		return 1 << 62
	}
	return b.shared
}

// Share is how much small memory one connection may hold. Its further requests count as pages.
func (b *Budget) Share() int64 {
	if b == nil {
		return 1 << 62
	}
	return b.floor[Small] / 4
}

// Serving is the class for a request or response of a given size that this node does not forward.
func (b *Budget) Serving(bytes int64) Class {
	if b != nil && bytes > b.floor[Page] {
		return Bulk
	}
	return Page
}

// Usage is a snapshot of a budget.
type Usage struct {
	Bytes   int64
	Used    [classes]int64 // by Class
	Waiting int
	Refused uint64
}

// Usage reports the present state.
func (b *Budget) Usage() Usage {
	if b == nil {
		return Usage{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return Usage{
		Bytes: b.shared + b.floor[Small] + b.floor[Standing] + b.floor[Page],
		Used:  b.used, Waiting: b.queue.length(), Refused: b.refused,
	}
}

// fits reports whether c may grow by n. A charge that is not first may not take shared memory, which
// accumulates for the first waiter. It runs under mu.
func (b *Budget) fits(c *Charge, n int64, first bool) bool {
	after := b.used
	if after[c.class] += n; after[c.class] <= b.floor[c.class] {
		return true
	}
	var borrowed [classes]int64
	var all int64
	for class, used := range after {
		borrowed[class] = max(used-b.floor[class], 0)
		all += borrowed[class]
	}
	switch c.class {
	case Small:
		return all <= b.shared
	case Standing:
		return all <= b.shared && borrowed[Standing] <= b.shared/2
	}
	// Standing memory may never come back, so one large charge may run beside it.
	after[c.class] -= c.bytes + n
	alone := after[Bulk] == 0 && after[Page] <= b.floor[Page]
	return first && (all <= b.shared || alone)
}

// add changes the size of a charge. It runs under mu.
func (b *Budget) add(c *Charge, n int64) {
	c.bytes += n
	b.used[c.class] += n
	if n < 0 && b.queue.length() > 0 {
		b.grant()
	}
}

// Exhausted is the retryable refusal of an amount that fits once other requests have finished.
func Exhausted(bytes int64) *kv.Error {
	err := kv.Errorf(kv.Unavailable, "this node's memory budget has no room for %d more bytes now: retry later, or raise --memory-limit", bytes)
	err.What = kv.MemoryLimit
	return err
}

// Check refuses, for good, an amount that can never fit.
func (b *Budget) Check(bytes int64) *kv.Error {
	if bytes <= b.Max() {
		return nil
	}
	err := kv.LimitError("the memory in bytes that this request needs", b.shared, bytes,
		"read in pages or as a stream, write in smaller transactions, or raise --memory-limit")
	err.What = kv.MemoryLimit
	return err
}

// Refused reports whether err is a retryable refusal by a budget.
func Refused(err *kv.Error) bool {
	return err != nil && err.Kind == kv.Unavailable && err.What == kv.MemoryLimit
}
