package memory

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Charge is memory that one owner holds. It is safe for concurrent use and must not be copied once
// it holds anything. The zero Charge and a nil one grant everything.
type Charge struct {
	budget *Budget
	class  Class
	urgent bool
	bytes  int64 // guarded by budget.mu
}

// Open returns an empty charge.
func (b *Budget) Open(class Class) Charge { return Charge{budget: b, class: class} }

// OpenUrgent returns an empty charge that passes the waiters if there is room. It is for work that
// can neither wait nor queue, such as the evaluation of a transaction.
func (b *Budget) OpenUrgent(class Class) Charge { return Charge{budget: b, class: class, urgent: true} }

// TryTake charges standing memory, such as a waiter or a watch buffer. It never waits.
func (b *Budget) TryTake(bytes int64) (*Charge, *kv.Error) {
	c := b.Open(Standing)
	if err := c.Grow(bytes); err != nil {
		return nil, err
	}
	return &c, nil
}

// Take waits for bulk memory, which its holder must release soon. The caller must hold no other
// bulk memory. client is any comparable value that identifies the connection. An amount up to
// SmallBytesMax is taken as by TryTake if there is room.
func (b *Budget) Take(ctx context.Context, client any, bytes int64) (*Charge, *kv.Error) {
	if bytes <= SmallBytesMax {
		if c, err := b.TryTake(bytes); err == nil {
			return c, nil
		}
	}
	c := b.Open(Bulk)
	if err := c.Wait(ctx, client, bytes); err != nil {
		return nil, err
	}
	return &c, nil
}

func (c *Charge) free() bool { return c == nil || c.budget == nil }

// Bytes is how much the charge holds.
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
	// A bulk holder has had its turn. Letting it finish frees memory sooner than a restart does.
	if !b.fits(c, bytes, b.queue.length() == 0 || c.urgent || c.class == Bulk && c.bytes > 0) {
		b.refused++
		return Exhausted(bytes)
	}
	b.add(c, bytes)
	return nil
}

// Force adds to the charge even if there is no room. It is for memory that exists already and cannot
// be dropped, such as the response to a write. Others wait until the overdraft is released.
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

// Shrink gives back what the charge holds beyond the given amount.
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

// Release gives everything back. The charge may be used, or released, again.
func (c *Charge) Release() { c.Shrink(0) }

// Recipient is a kv.Caller that can tell which connection it answers to, and how much memory the
// requests and responses of that connection hold.
type Recipient interface {
	Connection() (id any, held int64)
}
