package txn

import (
	"math"

	"github.com/kvd-db/kvd/kv"
)

// Strong is the timestamp of a strong read, which sees the newest version of a key (rule D1). It
// compares above every real timestamp.
const Strong kv.Timestamp = math.MaxUint64

// Await represents a read that waits for the in-flight writes that it may have to see (rule D2).
// AwaitKeys fixes the set of writes; a write that requests its timestamp later is not
// waited for.
type Await struct {
	Owner any
	At    kv.Timestamp // read timestamp, or Strong

	left int // number of writes still awaited
	done bool
}

// awaitNode is an element of the list of reads that wait for a latch.
type awaitNode struct {
	read *Await
	next *awaitNode
}

// AwaitKeys makes the read wait for the in-flight writes of keys, and of all keys in spans. It returns
// true if there are none. Otherwise NextReady returns the read when the wait is over.
func (t *Table) AwaitKeys(a *Await, keys []kv.Key, spans ...kv.Span) bool {
	var last *Latch
	for _, key := range keys {
		if k := t.find(key); k != nil {
			last = t.awaitKey(a, k, last)
		}
	}
	for _, s := range spans {
		t.eachKey(s, func(k *keyState) bool {
			last = t.awaitKey(a, k, last)
			return true
		})
	}
	return t.awaitLast(a, last)
}

// Forget cancels an await, so that NextReady never returns it. Its nodes stay in the latches' lists
// until those writes finish, which saves a search.
func (t *Table) Forget(a *Await) { a.done = true }

// Awaited reports whether a read is waiting for one of the guard's writes.
func (g *Guard) Awaited() bool {
	for i := range g.Latches {
		if g.Latches[i].awaits != nil {
			return true
		}
	}
	return false
}

// NextReady returns the next read that has no more writes to wait for, or nil if there is none.
func (t *Table) NextReady() *Await {
	for {
		a, ok := t.ready.Pop()
		if !ok {
			return nil
		}
		if !a.done { // skip reads that Forget has canceled
			a.done = true
			return a
		}
	}
}

// awaitKey makes the read wait for the in-flight writes of one key. If a write's timestamp is not
// known yet, the read is attached to that write. Proposed writes are applied in proposal order, so
// the read needs to wait only for the latest one among all its keys; the caller passes that latch
// from key to key as last. A write proposed under locks may be staged and finish out of order, so
// the read waits for each of those separately.
func (t *Table) awaitKey(a *Await, k *keyState, last *Latch) *Latch {
	l := k.undecided()
	if l != nil {
		// Waiting for l also covers earlier writes: if l is dropped, the read is reassigned to
		// them.
		attach(a, l)
		return last
	}
	l = k.pendingAt(a.At)
	if l != nil && l.guard.locks != nil {
		attach(a, l)
		return last
	}
	if l != nil && (last == nil || last.guard.order < l.guard.order) {
		return l
	}
	return last
}

func (t *Table) awaitLast(a *Await, last *Latch) bool {
	if last != nil {
		attach(a, last)
	}
	if a.left == 0 {
		a.done = true
	}
	return a.left == 0
}

func attach(a *Await, l *Latch) {
	a.left++
	l.awaits = &awaitNode{read: a, next: l.awaits}
}

// reassignAwaits moves the reads that no longer need to wait for l to the preceding in-flight
// write, or releases them if there is none. A read no longer needs l if l was dropped or received a
// timestamp above the read's.
func (t *Table) reassignAwaits(l *Latch) {
	var stay, done *awaitNode
	for n := l.awaits; n != nil; {
		next := n.next
		if l.guard.state == pending && n.read.At >= l.Write.Timestamp {
			n.next = stay
			stay = n
		} else if to := l.before(n.read.At); to != nil {
			n.next = to.awaits
			to.awaits = n
		} else {
			n.next = done
			done = n
		}
		n = next
	}
	l.awaits = stay
	t.countDown(done)
}

// before returns the in-flight write of the same key that a read at r must wait for instead of l,
// or nil if there is none.
func (l *Latch) before(r kv.Timestamp) *Latch {
	// Unless l is pending, prev is its predecessor in the key's queue. If that one awaits its
	// timestamp, as in a run of Pipelined latches, it may still receive one at or below r.
	if p := l.position.prev; l.guard.state != pending && p != nil && p.guard.state == awaitingTimestamp {
		return p
	}
	return l.position.key.pendingAt(r)
}

// finishAwaits releases the reads that wait for l.
func (t *Table) finishAwaits(l *Latch) {
	var done *awaitNode
	for n := l.awaits; n != nil; {
		next := n.next
		n.next = done
		done = n
		n = next
	}
	l.awaits = nil
	t.countDown(done)
}

func (t *Table) countDown(n *awaitNode) {
	for ; n != nil; n = n.next {
		n.read.left--
		if n.read.left == 0 && !n.read.done {
			t.ready.Push(n.read)
		}
	}
}
