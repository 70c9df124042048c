package txn

import "slices"

// reservations lists the latches of guards that have had to wait, ordered by byAge. A reservation
// keeps younger guards from passing, also on keys that are free.
type reservations struct {
	latches []*Latch
	modes   [Add + 1]int32 // the number of latches in each mode
}

func (r *reservations) add(l *Latch) {
	r.modes[l.Mode]++
	r.latches = slices.Insert(r.latches, r.olderThan(l.guard), l)
}

// remove deletes one of g's reservations.
func (r *reservations) remove(g *Guard) {
	i := r.olderThan(g)
	r.modes[r.latches[i].Mode]--
	copy(r.latches[1:], r.latches[:i]) // usually the oldest leaves
	r.latches[0] = nil
	r.latches = r.latches[1:]
}

// olderThan returns the number of reservations whose guards are older than g.
func (r *reservations) olderThan(g *Guard) int {
	i, _ := slices.BinarySearchFunc(r.latches, g, func(l *Latch, g *Guard) int { return byAge(l.guard, g) })
	return i
}

// olderWaiter returns the younger of e and the youngest guard that is older than l's and conflicts
// with l.
func (r *reservations) olderWaiter(l *Latch, e *Guard) *Guard {
	// If all reservations have l's own mode, none conflicts. The count saves a walk over the whole
	// list for each waiter of a hot key.
	if l.Mode.shareable() && int(r.modes[l.Mode]) == len(r.latches) {
		return e
	}
	for _, o := range slices.Backward(r.latches[:r.olderThan(l.guard)]) {
		if e != nil && byAge(o.guard, e) <= 0 {
			break
		}
		if conflicts(o.Mode, l.Mode) && (!o.Wide || l.overlaps(o.Span)) {
			return o.guard
		}
	}
	return e
}

// OlderWaiter returns a waiting guard that is older than the granted guard g and conflicts with it,
// or nil. Of several it returns the youngest, so that the waiters of a key form a chain, and a
// release wakes only its head.
func (t *Table) OlderWaiter(g *Guard) (e *Guard) {
	if t.reserving == 0 {
		return nil
	}
	for i := range g.Latches {
		l := &g.Latches[i]
		e = t.reservedSpans.olderWaiter(l, e)
		if !l.Wide {
			e = l.position.key.reserved.olderWaiter(l, e)
			continue
		}
		t.eachKey(l.Span, func(k *keyState) bool {
			e = k.reserved.olderWaiter(l, e)
			return true
		})
	}
	return e
}

// reserve makes the reservations of a guard that holds its latches.
func (t *Table) reserve(g *Guard) {
	if g.reserves {
		return
	}
	g.reserves = true
	t.reserving++
	for i := range g.Latches {
		if l := &g.Latches[i]; l.Wide {
			t.reservedSpans.add(l)
		} else {
			l.position.key.reserved.add(l)
		}
	}
}

// unreserve removes the reservations of a guard, if any, and queues the guards that waited for
// them.
func (t *Table) unreserve(g *Guard) {
	if !g.reserves {
		return
	}
	g.reserves = false
	t.reserving--
	for i := range g.Latches {
		if l := &g.Latches[i]; l.Wide {
			t.reservedSpans.remove(g)
		} else {
			k := t.find(l.Span.Start)
			k.reserved.remove(g)
			t.removeIfEmpty(k)
		}
	}
	t.wake(g)
}

// Sweep marks the locks that already existed at its previous call as stalled. The guards that wait
// for those have no reservations, so that a transaction with an unreachable anchor blocks only its
// own keys.
//
// The table has no clock, so it measures age in calls: a lock is stalled once it has existed for
// one to two of the caller's intervals.
func (t *Table) Sweep() {
	t.stalled = t.swept
	t.swept = t.sequence
	if t.reserving == 0 {
		return
	}
	all := slices.Clone(t.reservedSpans.latches)
	t.keys.Ascend(func(k *keyState) bool {
		all = append(all, k.reserved.latches...)
		return true
	})
	for _, l := range all {
		if h := l.guard.holder; h != nil && t.isStalled(h) {
			t.unreserve(l.guard)
		}
	}
}

func (t *Table) isStalled(g *Guard) bool { return g.locks != nil && g.locks.order <= t.stalled }
