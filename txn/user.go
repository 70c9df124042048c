package txn

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// User is a guard that has, or waits for, a latch, a lock or a pending version in a span; nil if there is none. To say so it
// looks at the whole table: who waits for a lock is known only to the holder, whose keys may be others.
func (t *Table) User(s kv.Span) (user *Guard) {
	seen := map[*Guard]bool{} // one may have many thousands of keys
	look := func(l *Latch) bool {
		if l != nil && user == nil && !seen[l.guard] {
			seen[l.guard], user = true, l.guard.userOf(s)
		}
		return user == nil
	}
	lookAtKey := func(k *keyState) bool {
		for l := k.shared.head; l != nil; l = l.position.next {
			look(l)
		}
		return look(k.lock) && look(k.queue.head) && look(k.pending.head)
	}
	t.eachKey(s, lookAtKey)
	t.spans.Ascend(look)
	t.lockedSpans.Ascend(look)
	if user == nil && t.locks > 0 {
		t.keys.Ascend(lookAtKey)
	}
	return user
}

// userOf is the guard, or one that waits for its locks, if that has declared something in a span.
func (g *Guard) userOf(s kv.Span) *Guard {
	if g.touches(s) {
		return g
	}
	if g.locks != nil {
		if i := slices.IndexFunc(g.locks.waiters, func(w *Guard) bool { return w.touches(s) }); i >= 0 {
			return g.locks.waiters[i]
		}
	}
	return nil
}

func (g *Guard) touches(s kv.Span) bool {
	for i := range g.Latches {
		if l := &g.Latches[i]; s.Contains(l.Span.Start) || l.Wide && s.Overlaps(l.Span) {
			return true
		}
	}
	return false
}
