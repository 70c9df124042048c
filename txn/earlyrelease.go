package txn

import (
	"slices"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// ReleaseEarly lets other writers pass the locks of a proposed guard, once the entry that releases
// them is queued for the log (rule F8). Its writes remain pending versions, for which reads wait,
// until Applied.
func (t *Table) ReleaseEarly(g *Guard) {
	invariant.Check(g.locks != nil && g.state == pending, "ReleaseEarly requires a proposed guard that holds locks")
	t.releaseEarly(g)
}

// ReleaseResolvedEarly is like ReleaseEarly for a guard that is not proposed, because another
// partition decided its transaction. If c is not 0, the transaction committed at c, and the Write
// fields of the latches become pending versions until Unlock. Reads do not wait for those versions.
// They must find them with LocksOn or LocksIn, as they find any other lock.
func (t *Table) ReleaseResolvedEarly(g *Guard, c kv.Timestamp) {
	invariant.Check(g.state == locked &&
		!g.locks.releasedEarly, "ReleaseResolvedEarly requires a guard that holds locks")
	for i := range g.Latches {
		l := &g.Latches[i]
		if c == 0 || l.Wide || l.Mode == Shared {
			continue
		}
		k := l.position.key
		if newest := k.pending.tail; newest != nil && newest.Write.Timestamp >= c {
			violated("the versions of a key must have ascending timestamps (rule B4): %x resolved at %d after %d",
				k.key, c, newest.Write.Timestamp)
		}
		l.Write.Timestamp = c
		k.pending.push(l)
	}
	g.locks.resolved = c != 0
	t.releaseEarly(g)
}

func (t *Table) releaseEarly(g *Guard) {
	t.dropLocks(g)
	g.locks.releasedEarly = true
	t.releasedEarly = append(t.releasedEarly, g)
}

// endEarlyRelease forgets an idle guard whose locks were released early.
func (t *Table) endEarlyRelease(g *Guard) {
	for i := range g.Latches {
		l := &g.Latches[i]
		if k := l.position.key; g.locks.resolved && !l.Wide && l.Mode != Shared {
			k.pending.remove(l)
			t.removeIfEmpty(k)
		}
	}
	i := slices.Index(t.releasedEarly, g) // near the front, because entries are applied in order
	t.releasedEarly = slices.Delete(t.releasedEarly, i, i+1)
}

// LocksOn is like LocksIn, for a single key.
func (t *Table) LocksOn(key kv.Key, f func(key kv.Key, g *Guard) bool) {
	if t.locks == 0 {
		return
	}
	if k := t.find(key); k != nil {
		k.eachLock(f)
	}
}

// eachLock calls f for the exclusive and Add locks of the key, including those that were released
// early as pending versions. It stops and returns false if f does.
func (k *keyState) eachLock(f func(key kv.Key, g *Guard) bool) bool {
	for l := k.pending.head; l != nil; l = l.position.next {
		if x := l.guard.locks; x != nil && x.releasedEarly && !f(k.key, l.guard) {
			return false
		}
	}
	// Shared and Add locks conflict, so the list holds only one kind, and its head tells which.
	for l := k.shared.head; l != nil && l.Mode == Add; l = l.position.next {
		if !f(k.key, l.guard) {
			return false
		}
	}
	return k.lock == nil || f(k.key, k.lock.guard)
}
