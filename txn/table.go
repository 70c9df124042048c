package txn

import (
	"bytes"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// treeDegree is the degree of the B-trees. It is small so that an insertion moves few items.
const treeDegree = 16

// keyStatesKeptMax limits the number of unused keyStates kept for reuse.
const keyStatesKeptMax = 1024

// Table holds the latches, locks, pending versions and waiting reads of one partition in one term.
// Its methods put the guards and reads that they unblock into two queues. After each call, the
// caller must drain these queues with NextGranted and NextReady.
type Table struct {
	waitersMax int // limit on held and waiting latches per key

	keys          *btree.BTreeG[*keyState]
	spans         *btree.BTreeG[*Latch] // held and waiting span latches, by start key
	lockedSpans   *btree.BTreeG[*Latch] // span locks, by start key
	probe         keyState              // reusable search key
	free          []*keyState
	releasedEarly []*Guard // guards whose locks were released early, until their release is applied

	reservedSpans  reservations
	reserving      int    // number of guards that have reservations
	swept, stalled uint64 // sequence at the last call of Sweep, and at the one before

	granted FIFO[granted]
	ready   FIFO[*Await]

	waiting  int    // number of guards waiting for latches
	locks    int    // number of guards that hold locks
	sequence uint64 // incremented whenever a guard is queued, locked or proposed
}

// granted records that a guard received all its latches. The record is stale if order no longer
// matches the guard's.
type granted struct {
	guard *Guard
	order uint64
}

// NewTable returns an empty table that allows at most waitersPerKeyMax held or waiting latches per
// key.
func NewTable(waitersPerKeyMax int) *Table {
	return &Table{
		waitersMax:  waitersPerKeyMax,
		keys:        btree.NewG(treeDegree, func(a, b *keyState) bool { return bytes.Compare(a.key, b.key) < 0 }),
		spans:       btree.NewG(treeDegree, lessWide),
		lockedSpans: btree.NewG(treeDegree, lessLocked),
	}
}

// lessWide orders span latches by start key, and those with the same start by the order in which
// their guards were queued.
func lessWide(a, b *Latch) bool {
	if c := bytes.Compare(a.Span.Start, b.Span.Start); c != 0 {
		return c < 0
	}
	return a.guard != b.guard && a.guard.order < b.guard.order
}

// Waiting returns the number of guards that wait for latches. It excludes guards that wait for
// locks.
func (t *Table) Waiting() int { return t.waiting }

// Len returns the number of keys that have latches, locks or pending versions.
func (t *Table) Len() int { return t.keys.Len() }

// NextGranted returns the next guard that has received all its latches, in grant order, or nil if
// there is none.
func (t *Table) NextGranted() *Guard {
	for {
		x, ok := t.granted.Pop()
		if !ok || x.guard.state == held && x.guard.order == x.order { // skip guards dropped since the grant
			return x.guard
		}
	}
}

// Acquire queues the guard for its latches. NextGranted returns the guard once it holds all of
// them, which may be immediately. If the queue of any key is full, Acquire returns false and has no
// effect.
func (t *Table) Acquire(g *Guard) bool {
	invariant.Check(g.state == idle, "Acquire requires an idle guard")
	g.arrival = t.sequence + 1
	return t.enqueue(g, t.waitersMax)
}

// enqueue inserts the guard's latches into their queues. If a queue already has waitersMax latches,
// it undoes the insertions and returns false. All latches of a guard are queued in one step, so any
// two guards have the same order in every queue that they share. That is why waiting for latches
// cannot deadlock.
func (t *Table) enqueue(g *Guard, waitersMax int) bool {
	t.sequence++
	g.state = waiting
	g.waits = int32(len(g.Latches))
	g.order = t.sequence
	t.waiting++
	for i := range g.Latches {
		l := &g.Latches[i]
		l.guard = g
		if l.Wide {
			t.insertWide(l)
		} else if !t.insertKey(l, waitersMax) {
			t.dropFirst(g, i)
			return false
		}
	}
	if len(g.Latches) == 0 {
		t.grant(g)
	}
	return true
}

// dropFirst removes the first n latches of g from their queues and makes g idle.
func (t *Table) dropFirst(g *Guard, n int) {
	if g.state == waiting {
		t.waiting--
	}
	g.state = idle
	for i := range n {
		t.leave(&g.Latches[i])
	}
}

func (t *Table) insertKey(l *Latch, waitersMax int) bool {
	k := t.findOrCreate(l.Span.Start)
	if k.length >= waitersMax {
		l.position.key = nil
		t.removeIfEmpty(k)
		return false
	}
	last := k.queue.tail
	if last != nil && last.guard == l.guard {
		violated("a guard must not contain a key twice: %x", k.key)
	}
	// The latch must be compatible with the whole queue, not only with the holders. A reader that
	// passed a waiting writer could otherwise starve it.
	free := last == nil || l.Mode == Shared && k.writers == 0 || l.Mode == Add && k.adders == k.length
	l.position.key = k
	k.queue.push(l)
	k.count(l, 1)
	t.blockBySpans(l)
	if (free || l.mayFollow()) && l.blocks == 0 {
		t.hold(l)
	}
	return true
}

// blockBySpans makes a key latch wait for earlier conflicting span latches that contain its key.
func (t *Table) blockBySpans(l *Latch) {
	if t.spans.Len() == 0 {
		return
	}
	t.spans.Ascend(func(w *Latch) bool {
		if bytes.Compare(w.Span.Start, l.Span.Start) > 0 {
			return false
		}
		if w.guard != l.guard && conflicts(w.Mode, l.Mode) && w.Span.Contains(l.Span.Start) {
			l.waitFor(w)
		}
		return true
	})
}

// insertWide queues a span latch behind all earlier conflicting latches that overlap it.
func (t *Table) insertWide(l *Latch) {
	t.eachKey(l.Span, func(k *keyState) bool {
		for o := k.queue.head; o != nil; o = o.position.next {
			if o.guard != l.guard && conflicts(o.Mode, l.Mode) {
				l.waitFor(o)
			}
		}
		return true
	})
	t.spans.Ascend(func(w *Latch) bool {
		if len(l.Span.End) > 0 && bytes.Compare(w.Span.Start, l.Span.End) >= 0 {
			return false
		}
		if w.guard != l.guard && conflicts(w.Mode, l.Mode) && w.Span.Overlaps(l.Span) {
			l.waitFor(w)
		}
		return true
	})
	_, clash := t.spans.ReplaceOrInsert(l)
	invariant.Check(!clash, "a guard must not contain a span twice: %x", l.Span.Start)
	if l.blocks == 0 {
		t.hold(l)
	}
}

// violated reports a broken invariant. Hot paths use it instead of invariant.Check, whose arguments
// allocate even when the check passes.
func violated(sentence string, args ...any) { invariant.Check(false, sentence, args...) }

// waitFor makes l wait until o is released.
func (l *Latch) waitFor(o *Latch) {
	l.blocks++
	o.dependents = append(o.dependents, dependent{l, l.guard.order})
}

func (t *Table) hold(l *Latch) {
	l.held = true
	l.guard.waits--
	if l.guard.waits == 0 && l.guard.state == waiting {
		t.grant(l.guard)
	}
}

func (t *Table) grant(g *Guard) {
	t.waiting--
	g.state = held
	t.granted.Push(granted{g, g.order})
}

// Drop releases the latches of a guard that is not proposed and holds no locks, which unblocks the
// guards behind it. Reads that waited for the guard move to the preceding in-flight writes. A
// parked guard stops waiting, and an idle guard is left unchanged.
func (t *Table) Drop(g *Guard) {
	invariant.Check(g.state != pending, "a proposed guard must not be released before the log decides its outcome")
	invariant.Check(g.locks == nil,
		"locks must be released with Unlock, once their transaction's outcome is known (rule F4)")
	switch g.state {
	case idle:
	case parked:
		t.unpark(g)
	default:
		t.dropFirst(g, len(g.Latches))
	}
	t.unreserve(g)
}

// leave removes a latch from its queue and unblocks the latches behind it.
func (t *Table) leave(l *Latch) {
	l.blocks = 0
	if l.Wide {
		if _, was := t.spans.Delete(l); !was {
			violated("a queued span latch is missing from the tree: %x", l.Span.Start)
		}
		l.held = false
		t.release(l)
		return
	}
	k := l.position.key
	t.reassignAwaits(l)
	t.unqueue(l)
	l.position.key = nil
	t.release(l)
	t.advance(k)
	t.removeIfEmpty(k)
}

// unqueue removes a key latch from its queue without granting other latches.
func (t *Table) unqueue(l *Latch) {
	k := l.position.key
	// If l was one of a run of Pipelined latches, its predecessor may still await a timestamp, and new
	// reads must wait for that one.
	if k.lastUndecided == l {
		k.lastUndecided = nil
		if p := l.position.prev; p != nil && p.guard.state == awaitingTimestamp {
			k.lastUndecided = p
		}
	}
	k.queue.remove(l)
	k.count(l, -1)
	l.held = false
	if k.queue.head == nil || !k.queue.head.held {
		k.preceding = nil
	}
}

// release unblocks the latches that wait for l because of a conflict that involves a span latch.
func (t *Table) release(l *Latch) {
	ds := l.dependents
	l.dependents = nil
	for _, x := range ds {
		d := x.latch
		// A guard that is dropped does not remove itself from the lists of dependents. If it has
		// been queued again since, this record is not part of its new count.
		if d.guard.state != waiting || d.guard.order != x.order {
			continue
		}
		d.blocks--
		if d.blocks > 0 {
			continue
		}
		if d.Wide {
			t.hold(d)
		} else {
			t.advance(d.position.key)
		}
	}
}

// advance grants the next latches in a key's queue: one that may follow the writers ahead of it, or
// at the head of the queue one writer or a run of shareable latches.
func (t *Table) advance(k *keyState) {
	if k.lastUndecided != nil {
		if l := k.lastUndecided.position.next; l != nil && !l.held && l.blocks == 0 && l.mayFollow() {
			t.hold(l)
		}
		return
	}
	first := k.queue.head
	for l := first; l != nil && l.Mode == first.Mode; l = l.position.next {
		if l.blocks == 0 && !l.held {
			t.hold(l)
		}
		// Writers keep their queue order, so one that waits for a span latch also stops those
		// behind it. Shared and Add latches commute, and may pass one that waits.
		if !l.Mode.shareable() {
			return
		}
	}
}

// findOrCreate returns the keyState of key, creating it if necessary.
func (t *Table) findOrCreate(key kv.Key) *keyState {
	t.probe.key = key
	if k, ok := t.keys.Get(&t.probe); ok {
		return k
	}
	var k *keyState
	if n := len(t.free); n > 0 {
		k = t.free[n-1]
		t.free = t.free[:n-1]
	} else {
		k = &keyState{}
	}
	k.key = key
	t.keys.ReplaceOrInsert(k)
	return k
}

func (t *Table) find(key kv.Key) *keyState {
	t.probe.key = key
	k, _ := t.keys.Get(&t.probe)
	return k
}

// removeIfEmpty removes k from the tree if it has no latches, locks or pending versions. It then
// clears k and may reuse it for another key, so the caller must not use k afterwards.
func (t *Table) removeIfEmpty(k *keyState) {
	if !k.empty() {
		return
	}
	t.keys.Delete(k)
	*k = keyState{}
	if len(t.free) < keyStatesKeptMax {
		t.free = append(t.free, k)
	}
}

// eachKey calls f for the keyStates in a span, in key order, until f returns false.
func (t *Table) eachKey(s kv.Span, f func(*keyState) bool) {
	from := &keyState{key: s.Start}
	if len(s.End) == 0 {
		t.keys.AscendGreaterOrEqual(from, f)
		return
	}
	t.keys.AscendRange(from, &keyState{key: s.End}, f)
}
