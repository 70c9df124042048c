package txn

import (
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// NoteTimestampRequest records that the guard is about to request its commit timestamp. From now
// on, reads wait for its writes (rules B3, D3), and the next Pipelined writers of its keys may
// follow it (rule C5c).
func (t *Table) NoteTimestampRequest(g *Guard) {
	invariant.Check(g.state == held || g.state == locked,
		"a guard must hold all its latches or locks before it requests a timestamp (rule B2)")
	g.state = awaitingTimestamp
	if g.locks != nil {
		return
	}
	t.unreserve(g)
	if invariant.Expensive {
		invariant.Check(t.Blocker(g) == nil,
			"a guard must not request a timestamp while another guard's lock blocks it (rule C2)")
	}
	for i := range g.Latches {
		l := &g.Latches[i]
		if l.Wide || l.Mode == Shared {
			continue
		}
		k := l.position.key
		if k.lock != nil {
			violated("a guard must not request a timestamp while another guard's lock blocks it (rule C2): %x", k.key)
		}
		k.lastUndecided = l
		t.advance(k)
	}
}

// Propose records that the guard's writes were queued for the log at timestamp c. They become
// pending versions and no longer block other writers (rule C5b). Read latches are released, because
// the next writer will receive a timestamp above c. Locks are kept until the guard is applied or
// releases them early (rules H5, F8).
func (t *Table) Propose(g *Guard, c kv.Timestamp) {
	invariant.Check(g.state == awaitingTimestamp,
		"a guard must request its timestamp under latches or locks before it is proposed (rule B2)")
	g.state = pending
	for i := range g.Latches {
		if l := &g.Latches[i]; g.locks == nil && (l.Wide || l.Mode == Shared) {
			t.leave(l)
		}
	}
	t.sequence++
	// The tree of span latches is sorted by g.order, so it may change only after the guard's spans
	// have left the tree.
	g.order = t.sequence
	for i := range g.Latches {
		if l := &g.Latches[i]; !l.Wide && l.Mode != Shared {
			t.makePending(l, c)
		}
	}
}

func (t *Table) makePending(l *Latch, c kv.Timestamp) {
	k := l.position.key
	newest := k.pending.tail
	if newest != nil && newest.Write.Timestamp >= c {
		violated("the versions of a key must have ascending timestamps (rule B4): %x proposed at %d after %d",
			k.key, c, newest.Write.Timestamp)
	}
	// Guards that hold a key together receive ascending timestamps in queue order. If one
	// overtook another here, the key's versions would reach the log out of order (rule B4).
	if l.position.prev != nil {
		violated("the writes of a key must be proposed in grant order: %x", k.key)
	}
	if l.Mode == Pipelined {
		k.preceding = l
	}
	if l != k.lock {
		t.unqueue(l)
	}
	l.Write.Timestamp = c
	k.pending.push(l)
	t.reassignAwaits(l)
	t.release(l)
	t.advance(k)
	t.removeIfEmpty(k)
}

// Applied records that a proposed guard's writes have reached the engine, and releases its locks as
// Unlock does. Guards must be applied in proposal order, except that guards with locks may be
// applied later. Applied does nothing if the guard is not proposed.
func (t *Table) Applied(g *Guard) {
	if g.state != pending {
		return
	}
	g.state = idle
	for i := range g.Latches {
		l := &g.Latches[i]
		if l.Wide || l.Mode == Shared {
			continue
		}
		k := l.position.key
		if k.pending.head != l {
			violated("the pending versions of a key must be applied in order: %x", k.key)
		}
		k.pending.remove(l)
		t.finishAwaits(l)
		t.removeIfEmpty(k)
	}
	if g.locks != nil {
		t.endLocks(g)
	}
}

// Newest returns the newest pending version of key, if there is one.
func (t *Table) Newest(key kv.Key) (Pending, bool) {
	k := t.find(key)
	if k == nil || k.pending.tail == nil {
		return Pending{}, false
	}
	return k.pending.tail.Write, true
}

// Writer returns the guard that wrote the newest pending version of key, or nil.
func (t *Table) Writer(key kv.Key) *Guard {
	k := t.find(key)
	if k == nil || k.pending.tail == nil {
		return nil
	}
	return k.pending.tail.guard
}

// NewerIn returns a key in the span that has a pending version above ts, or nil.
func (t *Table) NewerIn(s kv.Span, ts kv.Timestamp) (key kv.Key) {
	t.eachKey(s, func(k *keyState) bool {
		if l := k.pending.tail; l != nil && l.Write.Timestamp > ts {
			key = k.key
			return false
		}
		return true
	})
	return key
}
