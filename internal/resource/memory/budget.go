// Package memory limits the memory of a node whose size clients control: request bodies, responses,
// watch buffers and waiting calls. docs/design/memory.md has the rules.
//
// Every charge belongs to a class. A class has a floor, which is a part of the budget reserved for
// it; the rest of the budget is shared. A caller waits only while it holds no Bulk memory on this
// node, and a forwarded request waits only for memory within a floor, so nodes that forward to each
// other cannot deadlock.
package memory

import (
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Class is a category of memory use. It determines which reserved part of the budget a charge may
// use, and whether the charge may wait for memory.
type Class uint8

// The memory classes.
const (
	// Small is for the overhead of calls in flight, and for small requests and responses. Its
	// charges fail instead of waiting.
	Small Class = iota
	// Standing is for memory that may be held indefinitely: open streams, waiting calls and watch
	// buffers. Its charges fail instead of waiting. Beyond its reserved part, it may use at most
	// half of the shared memory.
	Standing
	// Page is for requests that this node serves without forwarding and that fit in the part of the
	// budget reserved for this class. Its holders wait only for the disk and the network.
	Page
	// Bulk is for all other requests. It has no reserved part of the budget and uses only shared
	// memory.
	Bulk
	classes
)

var classNames = [classes]string{"small", "standing", "page", "bulk"}

func (c Class) String() string { return classNames[c] }

// SmallBytesMax is the size limit for a request or response to be charged to class Small.
const SmallBytesMax = 256 << 10

// Budget limits and accounts for the client-controlled memory of one node. A nil Budget is
// unlimited.
type Budget struct {
	floor  [classes]int64
	shared int64

	mu        sync.Mutex
	used      [classes]int64
	queues    [purposes]queue
	waiting   int     // waiters in all queues
	served    int64   // queue.served before the last grant in turn
	floorTurn Purpose // the queue that is offered the Page floor first
	refused   uint64
	// standingRefused is when a Standing charge last found the budget exhausted.
	standingRefused time.Time
}

// New returns a budget of the given size.
func New(bytes int64) *Budget {
	b := &Budget{floor: [classes]int64{Small: bytes / 16, Standing: bytes / 16, Page: bytes / 8}}
	b.shared = bytes - b.floor[Small] - b.floor[Standing] - b.floor[Page]
	return b
}

// Max returns the maximum size of a single charge, in bytes.
func (b *Budget) Max() int64 {
	if b == nil {
		return 1 << 62
	}
	return b.shared
}

// Share returns how many bytes of class Small one connection may hold. Its further requests are
// charged to class Page.
func (b *Budget) Share() int64 {
	if b == nil {
		return 1 << 62
	}
	return b.floor[Small] / 4
}

// Serving returns the class for a request or response that this node serves without forwarding:
// Page if it fits in that class's reserved part, and Bulk otherwise.
func (b *Budget) Serving(bytes int64) Class {
	if b != nil && bytes > b.floor[Page] {
		return Bulk
	}
	return Page
}

// Usage is a snapshot of a budget.
type Usage struct {
	Bytes   int64
	Used    [classes]int64 // bytes in use, indexed by Class
	Waiting int
	Refused uint64
}

// Usage returns the budget's size, the bytes in use, and the numbers of waiting and rejected
// charges.
func (b *Budget) Usage() Usage {
	if b == nil {
		return Usage{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return Usage{
		Bytes: b.shared + b.floor[Small] + b.floor[Standing] + b.floor[Page],
		Used:  b.used, Waiting: b.waiting, Refused: b.refused,
	}
}

// RejectsStanding reports whether the budget has had no memory for a Standing charge within the last
// second.
func (b *Budget) RejectsStanding() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.standingRefused) < time.Second
}

// fits reports whether c may grow by n bytes. first says that no waiter is ahead of c. Without it,
// a Page or Bulk charge may not take shared memory, which is saved for the first waiter. b.mu must
// be held.
func (b *Budget) fits(c *Charge, n int64, first bool) bool {
	after := b.used
	after[c.class] += n
	if after[c.class] <= b.floor[c.class] {
		return true
	}
	// What a class uses beyond its floor comes from the shared memory. An unused floor is never
	// lent to another class, so it is available at once when its own class needs it.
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
	// Standing memory may never be released, so a charge near the maximum size could wait forever
	// for all to fit. It may therefore exceed the budget if no other Page or Bulk charge uses
	// shared memory, which admits only one such charge at a time (rule M4).
	after[c.class] -= c.bytes + n
	alone := after[Bulk] == 0 && after[Page] <= b.floor[Page]
	return first && (all <= b.shared || alone)
}

// add changes the size of a charge by n bytes, and grants any freed memory to waiters. b.mu must be
// held.
func (b *Budget) add(c *Charge, n int64) {
	c.bytes += n
	b.used[c.class] += n
	if n < 0 && b.waiting > 0 {
		b.grant()
	}
}

// Exhausted returns the retryable error for an amount that does not fit in the budget now, but will
// once other requests have finished.
func Exhausted(bytes int64) *kv.Error {
	err := kv.Errorf(kv.Unavailable, "this node's memory budget has no room for %d more bytes now", bytes).
		WithRemedy(": retry later, or raise --memory-limit")
	err.What = kv.MemoryLimit
	return err
}

// Check returns a non-retryable kv.Limit error if an amount is too large to ever fit in the budget.
func (b *Budget) Check(bytes int64) *kv.Error {
	if bytes <= b.Max() {
		return nil
	}
	err := kv.LimitError("the memory in bytes that this request needs", b.shared, bytes,
		"read in pages or as a stream, write in smaller transactions, or raise --memory-limit")
	err.What = kv.MemoryLimit
	return err
}

// Refused reports whether err is the retryable error of an exhausted memory budget.
func Refused(err *kv.Error) bool {
	return err != nil && err.Kind == kv.Unavailable && err.What == kv.MemoryLimit
}
