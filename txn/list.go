package txn

import "slices"

// EachLock calls f for each lock of g, in latch order, with the number of guards that wait for that
// lock. A guard that waits for several locks is counted only for the first. f must not modify the
// table.
func (t *Table) EachLock(g *Guard, f func(l *Latch, waiters int)) {
	if g.locks == nil {
		return
	}
	var wide []*Latch
	for i := range g.Latches {
		if l := &g.Latches[i]; l.Wide {
			wide = append(wide, l)
		}
	}
	waiters := map[*Latch]int{} // never iterated
	for all := slices.Clone(g.waiters); len(all) > 0; all = append(all[1:], all[0].waiters...) {
		waiters[t.firstBlockingLock(g, wide, all[0])]++
	}
	for i := range g.Latches {
		l := &g.Latches[i]
		f(l, waiters[l])
	}
}

// firstBlockingLock returns the first lock of holder that conflicts with the waiter w. wide lists
// the holder's span locks.
func (t *Table) firstBlockingLock(holder *Guard, wide []*Latch, w *Guard) *Latch {
	for i := range w.Latches {
		l := &w.Latches[i]
		var first *Latch
		if l.Wide {
			t.eachKey(l.Span, func(k *keyState) bool {
				first = k.lockOf(holder, l)
				return first == nil
			})
		} else if k := t.find(l.Span.Start); k != nil {
			first = k.lockOf(holder, l)
		}
		for _, o := range wide {
			if first == nil && conflicts(l.Mode, o.Mode) && l.overlaps(o.Span) {
				first = o
			}
		}
		if first != nil {
			return first
		}
	}
	return nil
}

// lockOf returns holder's lock on the key if it conflicts with l, and nil otherwise.
func (k *keyState) lockOf(holder *Guard, l *Latch) *Latch {
	if k.lock != nil && k.lock.guard == holder {
		return k.lock
	}
	for o := k.shared.head; o != nil && conflicts(l.Mode, o.Mode); o = o.position.next {
		if o.guard == holder {
			return o
		}
	}
	return nil
}

// Waiters returns the number of guards that wait for g's locks, without those that wait behind
// them.
func (g *Guard) Waiters() int {
	if g.locks == nil {
		return 0
	}
	return len(g.waiters)
}
