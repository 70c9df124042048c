package txn

import (
	"bytes"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// locks is the additional state of a guard whose latches have been converted into locks.
type locks struct {
	order uint64 // Table.sequence when the locks were taken
	// releasedEarly is true once the locks no longer block writers. resolved is true if
	// ReleaseResolvedEarly has also made them pending versions.
	releasedEarly, resolved bool
}

// lessLocked orders span locks by start key. Several guards can lock spans with the same start, and
// the tree would treat those as one item without the second criterion.
func lessLocked(a, b *Latch) bool {
	if c := bytes.Compare(a.Span.Start, b.Span.Start); c != 0 {
		return c < 0
	}
	return a.guard.locks.order < b.guard.locks.order
}

// Lock converts the latches of a granted guard into locks and removes them from the latch queues.
// Other guards can then be granted the same latches, and must call Blocker before they proceed
// (rule C2). The guard must have no Pipelined latch, because other guards may hold that key too.
func (t *Table) Lock(g *Guard) {
	invariant.Check(g.state == held, "Lock requires a guard that holds its latches")
	t.beginLocks(g)
	for i := range g.Latches {
		l := &g.Latches[i]
		if l.Wide {
			t.spans.Delete(l)
			l.held = false
			t.lockSpan(l)
			t.release(l)
			continue
		}
		k := l.position.key
		t.unqueue(l)
		k.setLock(l)
		t.release(l)
		t.advance(k)
	}
	t.unreserve(g)
}

// Restore is like Lock for a guard that was never queued. A new leader uses it to load the locks
// that it finds on disk.
func (t *Table) Restore(g *Guard) {
	invariant.Check(g.state == idle, "Restore requires an idle guard")
	for i := range g.Latches {
		l := &g.Latches[i]
		l.guard = g
		if !l.Wide {
			l.position.key = t.findOrCreate(l.Span.Start)
		}
	}
	t.beginLocks(g)
	for i := range g.Latches {
		if l := &g.Latches[i]; l.Wide {
			t.lockSpan(l)
		} else {
			l.position.key.setLock(l)
		}
	}
}

func (t *Table) beginLocks(g *Guard) {
	for i := range g.Latches {
		invariant.Check(g.Latches[i].Mode != Pipelined,
			"a Pipelined latch is held together with others and cannot become a lock: use Exclusive")
	}
	invariant.Check(t.Blocker(g) == nil, "two guards must not hold conflicting locks (rule C2)")
	t.sequence++
	t.locks++
	g.state = locked
	g.locks = &locks{order: t.sequence}
}

func (t *Table) lockSpan(l *Latch) {
	_, clash := t.lockedSpans.ReplaceOrInsert(l)
	invariant.Check(!clash, "a guard must not contain a span twice: %x", l.Span.Start)
}

func (k *keyState) setLock(l *Latch) {
	last := k.shared.tail
	if k.lock != nil || last != nil && (conflicts(l.Mode, last.Mode) || last.guard == l.guard) {
		violated("a guard must not contain a key twice: %x", k.key)
	}
	if l.Mode.shareable() {
		k.shared.push(l)
	} else {
		k.lock = l
	}
}

// Unlock releases the locks of a guard that is not proposed, after its transaction has aborted or
// its outcome has been applied. Reads that waited for the guard move to the preceding in-flight
// writes. Guards that waited for the locks are queued again, oldest first and without the queue
// limit of Acquire.
func (t *Table) Unlock(g *Guard) {
	invariant.Check(g.locks != nil, "Unlock requires a guard that holds locks")
	invariant.Check(g.state != pending, "a proposed guard must not be released before the log decides its outcome")
	g.state = idle
	for i := range g.Latches {
		if l := &g.Latches[i]; !l.Wide && l.Mode != Shared {
			t.reassignAwaits(l)
		}
	}
	t.endLocks(g)
}

// Withdraw is like Unlock for a proposed guard whose transaction was aborted by a log entry (rule
// P8), or never reached the log (rule K7). Reads that wait for the guard move to the preceding
// in-flight writes.
func (t *Table) Withdraw(g *Guard) {
	invariant.Check(g.locks != nil && g.state == pending, "Withdraw requires a proposed guard that holds locks")
	g.state = idle
	for i := range g.Latches {
		l := &g.Latches[i]
		if l.Wide || l.Mode == Shared {
			continue
		}
		l.position.key.pending.remove(l)
		t.reassignAwaits(l)
	}
	t.endLocks(g)
}

// endLocks removes the locks of an idle guard from the table and queues its waiters again.
func (t *Table) endLocks(g *Guard) {
	if g.locks.releasedEarly {
		t.endEarlyRelease(g)
	} else {
		t.dropLocks(g)
	}
	for i := range g.Latches {
		g.Latches[i].position.key = nil
	}
	g.locks = nil
	t.locks--
}

// dropLocks stops the guard's locks from blocking other guards, and queues its waiters again.
func (t *Table) dropLocks(g *Guard) {
	for i := range g.Latches {
		l := &g.Latches[i]
		if l.Wide {
			t.lockedSpans.Delete(l)
			continue
		}
		k := l.position.key
		if l.Mode.shareable() {
			k.shared.remove(l)
		} else {
			k.lock = nil
		}
		t.removeIfEmpty(k)
	}
	t.wake(g)
}

// Locks returns the number of guards that hold locks.
func (t *Table) Locks() int { return t.locks }

// LockOn returns the guard that holds the exclusive lock on key, or nil.
func (t *Table) LockOn(key kv.Key) *Guard {
	if t.locks == 0 {
		return nil
	}
	if k := t.find(key); k != nil && k.lock != nil {
		return k.lock.guard
	}
	return nil
}

// LocksIn calls f for each exclusive or Add lock in a span, in key order, until f returns false. A
// key may have several exclusive ones, if the earlier ones were released early and are not applied
// yet. f must not modify the table.
func (t *Table) LocksIn(s kv.Span, f func(key kv.Key, g *Guard) bool) {
	if t.locks == 0 {
		return
	}
	t.eachKey(s, func(k *keyState) bool { return k.eachLock(f) })
}
