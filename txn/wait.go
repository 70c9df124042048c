package txn

import (
	"bytes"
	"math"
	"slices"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// Blocker returns the holder of a lock that conflicts with the latches that g holds, or nil if
// there is none. Of several holders it returns the one that locked first. Call it as soon as
// NextGranted returns g. One check is enough, because no lock that conflicts with a held latch can
// be taken later.
func (t *Table) Blocker(g *Guard) *Guard {
	if t.locks == 0 {
		return nil
	}
	var b *Guard
	for i := range g.Latches {
		l := &g.Latches[i]
		if l.Wide {
			b = t.blockerInside(l, b)
		} else {
			b = l.position.key.blocker(l, b)
		}
		if t.lockedSpans.Len() > 0 {
			b = t.blockerAround(l, b)
		}
	}
	return b
}

// earlierBlocker returns the holder of lock o if o conflicts with l and was taken before b's locks.
// Otherwise it returns b.
func earlierBlocker(b *Guard, l, o *Latch) *Guard {
	if o == nil || o.guard == l.guard || !conflicts(l.Mode, o.Mode) || b != nil && b.locks.order < o.guard.locks.order {
		return b
	}
	return o.guard
}

// blockerInside checks the conflicting key locks inside the span latch l. Of their holders and b,
// it returns the one that locked first.
func (t *Table) blockerInside(l *Latch, b *Guard) *Guard {
	t.eachKey(l.Span, func(k *keyState) bool {
		b = k.blocker(l, b)
		return true
	})
	return b
}

// blockerAround checks the conflicting span locks that overlap l. Of their holders and b, it
// returns the one that locked first.
func (t *Table) blockerAround(l *Latch, b *Guard) *Guard {
	t.lockedSpans.Ascend(func(w *Latch) bool {
		if l.endsBefore(w.Span.Start) {
			return false
		}
		if l.overlaps(w.Span) {
			b = earlierBlocker(b, l, w)
		}
		return true
	})
	return b
}

// endsBefore reports whether the latch lies entirely before key.
func (l *Latch) endsBefore(key kv.Key) bool {
	if l.Wide {
		return len(l.Span.End) > 0 && bytes.Compare(l.Span.End, key) <= 0
	}
	return bytes.Compare(l.Span.Start, key) < 0
}

// blocker checks the locks on one key that conflict with l. Of their holders and b, it returns the
// one that locked first. Shared locks are listed in the order taken, so only the first one of
// another guard matters.
func (k *keyState) blocker(l *Latch, b *Guard) *Guard {
	b = earlierBlocker(b, l, k.lock)
	first := k.shared.head
	if first != nil && first.guard == l.guard {
		first = first.position.next
	}
	return earlierBlocker(b, l, first)
}

// Wait releases the latches of the granted guard g, and parks it behind a guard that Blocker or
// OlderWaiter has returned. A parked guard delays only younger ones (rules C2, F7). NextGranted
// returns g again once it has reacquired its latches, and Drop cancels the wait.
func (t *Table) Wait(g, holder *Guard) {
	invariant.Check(g.state == held, "Wait requires a guard that holds its latches")
	invariant.Check(holder.locks != nil || holder.reserves, "Wait requires a holder that has locks or reservations")
	// A reservation would pass the stall on to all other keys of g (see Sweep). Otherwise reserve
	// before the latches are dropped: reserve finds the keys through them, and the reservations
	// keep those keyStates alive.
	if t.isStalled(holder) {
		t.unreserve(g)
	} else {
		t.reserve(g)
	}
	t.dropFirst(g, len(g.Latches))
	g.state = parked
	g.holder = holder
	i, _ := slices.BinarySearchFunc(holder.waiters, g, byAge)
	holder.waiters = slices.Insert(holder.waiters, i, g)
}

// unpark removes a parked guard from its holder's waiters.
func (t *Table) unpark(g *Guard) {
	h := g.holder
	i, ok := slices.BinarySearchFunc(h.waiters, g, byAge)
	invariant.Check(ok, "a parked guard is missing from its holder's waiters")
	h.waiters = slices.Delete(h.waiters, i, i+1)
	g.state = idle
	g.holder = nil
}

// wake queues the guards that wait for g, oldest first.
func (t *Table) wake(g *Guard) {
	waiters := g.waiters
	g.waiters = nil
	for _, w := range waiters {
		w.state = idle
		w.holder = nil
		// The queue limit does not apply, because the guard was admitted already and there is no
		// caller to reject it.
		t.enqueue(w, math.MaxInt)
	}
}

// Waiters calls f for each guard that waits for holder's locks, oldest first, until f returns
// false. f must not modify the table.
func (t *Table) Waiters(holder *Guard, f func(*Guard) bool) {
	if holder.locks == nil {
		return
	}
	for _, w := range holder.waiters {
		if !f(w) {
			return
		}
	}
}
