package revision

import (
	"bytes"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// history is how far the revisions of a term have come, and the changes that the engine may not show yet. Together with the engine's
// state it is the state that proposals are decided on. That is exact, since entries are applied in the order of their revisions.
//
// Invariant: a change that is proposed is here until it is applied, and for as long as a transaction waits that may have read the
// engine before that.
type history struct {
	proposed  kv.Revision // the newest revision that was given away
	committed kv.Revision
	applied   kv.Revision
	compacted kv.Revision // reads below it are refused; 0: none are
	// compacting is what compacted will be once all that is proposed is committed. Nobody is told before: it may be lost with this leader.
	compacting kv.Revision
	threshold  kv.Timestamp // of garbage collection, including what is proposed
	// gaps include those that are proposed. The slice is replaced, never changed: reads share it.
	gaps kv.RevisionGaps

	byKey *btree.BTreeG[*recent]
	order txn.FIFO[*recent]
	probe recent // what byKey is asked with
}

// recent is a change on its way to the engine.
type recent struct {
	change
	older, newer *recent // changes of the same key
}

// change is what a transaction does to one key.
type change struct {
	kv.KeyValue // of a deletion only Key and ModRevision
	deleted     bool
	previous    previous
}

// previous is what was there before a change.
type previous struct {
	known bool
	value *kv.KeyValue // nil: nothing
}

func newHistory() history {
	return history{byKey: btree.NewG(32, func(a, b *recent) bool { return bytes.Compare(a.Key, b.Key) < 0 })}
}

func (h *history) begin(newest, compacted kv.Revision, gaps kv.RevisionGaps) {
	h.gaps = gaps
	h.proposed, h.committed, h.applied = newest, newest, newest
	h.compacted, h.compacting = compacted, compacted
}

// add takes a change that was decided. Those of a key come in the order of their revisions.
func (h *history) add(c change) {
	r := &recent{change: c}
	if older, ok := h.byKey.ReplaceOrInsert(r); ok {
		r.older, older.newer = older, r
	}
	h.order.Push(r)
}

// trim drops what the engine shows to everybody who asks it: what is applied, up to a revision.
func (h *history) trim(upTo kv.Revision) {
	upTo = min(upTo, h.applied)
	for h.order.Len() > 0 && (*h.order.At(0)).ModRevision <= upTo {
		r, _ := h.order.Pop()
		if r.newer == nil {
			h.byKey.Delete(r)
		} else {
			r.newer.older = nil
		}
	}
}

// newest is the newest change of a key at or below a revision, 0: of all; nil: the engine has it.
func (h *history) newest(k kv.Key, at kv.Revision) *recent {
	h.probe.Key = k
	r, _ := h.byKey.Get(&h.probe)
	return r.atOrBelow(at)
}

func (r *recent) atOrBelow(at kv.Revision) *recent {
	for r != nil && at != 0 && r.ModRevision > at {
		r = r.older
	}
	return r
}

// in calls fn for the newest change at or below a revision of each key of a span, in order.
func (h *history) in(s kv.Span, at kv.Revision, fn func(*recent)) {
	visit := func(r *recent) bool {
		if len(s.End) != 0 && bytes.Compare(r.Key, s.End) >= 0 {
			return false
		}
		if r = r.atOrBelow(at); r != nil {
			fn(r)
		}
		return true
	}
	h.probe.Key = s.Start
	h.byKey.AscendGreaterOrEqual(&h.probe, visit)
}

// unappliedIn reports whether the engine lacks something of a span at a revision.
func (h *history) unappliedIn(k kv.Keys, at kv.Revision) bool {
	if at <= h.applied {
		return false
	}
	lacks := false
	h.in(k.Span(), at, func(r *recent) { lacks = lacks || r.ModRevision > h.applied })
	return lacks
}

// readable is the revisions that can be asked for.
func (h *history) readable() readable {
	return readable{oldest: h.compacted, newest: h.proposed, gaps: h.gaps}
}

// readable is revisions, both ends included, except those in gaps; oldest 0: from the first one on.
type readable struct {
	oldest, newest kv.Revision
	gaps           kv.RevisionGaps
}

// check refuses a revision that cannot be read.
func (r readable) check(at kv.Revision) *kv.Error {
	switch {
	case at == 0:
		return nil
	case at == kv.RevisionBelowAll:
		return compacted(0, max(r.oldest, firstRevision))
	case at > r.newest:
		return kv.Errorf(kv.Future, "revision %d is in the future: the newest is %d", at, r.newest)
	case at < r.oldest:
		return compacted(at, r.oldest)
	}
	if g, ok := r.gaps.Around(at); ok {
		return skipped(at, g)
	}
	return nil
}

func compacted(at, oldest kv.Revision) *kv.Error {
	e := kv.Errorf(kv.TooOld, "revision %d is compacted: the oldest that can be read is %d", at, oldest)
	e.Oldest = kv.Timestamp(oldest)
	return e
}
