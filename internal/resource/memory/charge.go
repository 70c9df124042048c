package memory

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Charge is the part of a Budget that one owner holds. It is safe for concurrent use and must not
// be copied once it is nonempty. A zero or nil Charge has no budget, so growing it always succeeds.
type Charge struct {
	budget *Budget
	class  Class
	urgent bool
	bytes  int64 // guarded by budget.mu
}

// Open returns an empty Charge of the given class against b.
func (b *Budget) Open(class Class) Charge { return Charge{budget: b, class: class} }

// OpenUrgent is like Open, but the charge may take free memory ahead of those that are waiting for
// it. It is for work that cannot wait, such as the evaluation of a transaction.
func (b *Budget) OpenUrgent(class Class) Charge { return Charge{budget: b, class: class, urgent: true} }

// TryTake returns a charge of class Standing, for long-lived memory such as a waiting call or a
// watch buffer. It fails instead of waiting.
func (b *Budget) TryTake(bytes int64) (*Charge, *kv.Error) {
	c := b.Open(Standing)
	if err := c.Grow(bytes); err != nil {
		return nil, err
	}
	return &c, nil
}

// Take waits for memory of class Bulk for a stream, which must release it soon. The caller must hold
// no other Bulk memory. client is any comparable value that identifies the connection. For an amount
// up to SmallBytesMax, Take first tries TryTake.
func (b *Budget) Take(ctx context.Context, client any, bytes int64) (*Charge, *kv.Error) {
	if bytes <= SmallBytesMax {
		if c, err := b.TryTake(bytes); err == nil {
			return c, nil
		}
	}
	c := b.Open(Bulk)
	if err := c.Wait(ctx, ForStream, client, bytes); err != nil {
		return nil, err
	}
	return &c, nil
}

func (c *Charge) free() bool { return c == nil || c.budget == nil }

// Bytes returns the current size of the charge.
func (c *Charge) Bytes() int64 {
	if c.free() {
		return 0
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	return c.bytes
}

// Grow adds to the charge without waiting. The error is kv.Limit if the total can never fit.
func (c *Charge) Grow(bytes int64) *kv.Error {
	if c.free() {
		return nil
	}
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.Check(c.bytes + bytes); err != nil {
		b.refused++
		return err
	}
	// A Bulk charge that already holds memory may grow ahead of the waiters, because finishing its
	// call frees memory sooner than restarting it would.
	if !b.fits(c, bytes, b.waiting == 0 || c.urgent || c.class == Bulk && c.bytes > 0) {
		b.refused++
		if c.class == Standing {
			b.standingRefused = time.Now()
		}
		return Exhausted(bytes)
	}
	b.add(c, bytes)
	return nil
}

// Force adds to the charge even if that exceeds the budget. It is for memory that is already
// allocated and cannot be dropped, such as the response to a write. Others wait until the excess is
// released.
func (c *Charge) Force(bytes int64) {
	if c.free() {
		return
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.budget.add(c, bytes)
}

// Move transfers up to the given amount to another charge, which must be empty.
func (c *Charge) Move(to *Charge, bytes int64) {
	if c.free() {
		return
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	*to = Charge{budget: c.budget, class: c.class, bytes: min(bytes, c.bytes)}
	c.bytes -= to.bytes
}

// Shrink reduces the charge to at most the given size, and returns the excess to the budget.
func (c *Charge) Shrink(to int64) {
	if c.free() {
		return
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	if c.bytes > to {
		c.budget.add(c, to-c.bytes)
	}
}

// Release returns all of the charge's memory to the budget. The charge may then be reused or
// released again.
func (c *Charge) Release() { c.Shrink(0) }

// Recipient is an optional interface of kv.Caller. It identifies the client connection that
// receives the response, and reports the bytes charged for that connection's requests and
// responses.
type Recipient interface {
	Connection() (id any, held int64)
}
