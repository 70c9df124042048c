package txn

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// User returns a guard that holds or waits for a latch, lock or pending version in the span, or nil
// if there is none. It may scan the whole table, because a guard that waits for a stalled lock is
// reachable only through the holder, whose keys may be outside the span.
func (t *Table) User(s kv.Span) (user *Guard) {
	seen := map[*Guard]bool{} // a guard may have thousands of keys
	look := func(l *Latch) bool {
		if l != nil && user == nil && !seen[l.guard] {
			seen[l.guard] = true
			user = l.guard.userOf(s)
		}
		return user == nil
	}
	lookAtKey := func(k *keyState) bool {
		for l := k.shared.head; l != nil; l = l.position.next {
			look(l)
		}
		if len(k.reserved.latches) > 0 {
			look(k.reserved.latches[0])
		}
		return look(k.lock) && look(k.queue.head) && look(k.pending.head)
	}
	if i := slices.IndexFunc(t.releasedEarly, func(g *Guard) bool { return g.touches(s) }); i >= 0 {
		return t.releasedEarly[i]
	}
	t.eachKey(s, lookAtKey)
	for _, l := range t.reservedSpans.latches {
		look(l)
	}
	t.spans.Ascend(look)
	t.lockedSpans.Ascend(look)
	if user == nil && t.locks > 0 {
		t.keys.Ascend(lookAtKey)
	}
	return user
}

// Holder returns the guard that has the exclusive lock on key, or else the first one in the queue
// for its latch. It returns nil if there is neither.
func (t *Table) Holder(key kv.Key) *Guard {
	if k := t.find(key); k != nil {
		if l := cmp.Or(k.lock, k.queue.head); l != nil {
			return l.guard
		}
	}
	return nil
}

// userOf returns g if it has a latch in the span. Otherwise it returns such a guard among those
// that wait for g's locks, or nil.
func (g *Guard) userOf(s kv.Span) *Guard {
	if g.touches(s) {
		return g
	}
	if g.locks != nil {
		if i := slices.IndexFunc(g.waiters, func(w *Guard) bool { return w.touches(s) }); i >= 0 {
			return g.waiters[i]
		}
	}
	return nil
}

func (g *Guard) touches(s kv.Span) bool {
	for i := range g.Latches {
		if g.Latches[i].overlaps(s) {
			return true
		}
	}
	return false
}
