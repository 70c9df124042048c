package revision

import (
	"bytes"
	"slices"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// history holds the revision counters of a term, and the changes that the engine may not contain
// yet. Transactions are evaluated on the engine's state overlaid with these changes. The result is
// exact, because entries are applied in revision order.
//
// Invariant: a proposed change stays in the history until it is applied, and for as long as any
// waiting transaction may have read the engine before it was applied.
type history struct {
	proposed  kv.Revision // the newest revision assigned
	committed kv.Revision
	applied   kv.Revision
	compacted kv.Revision // reads below this revision are rejected; 0 if never compacted
	// compacting is the value that compacted will have once all proposals are committed. Clients
	// must not learn it earlier, because a leader change may lose the proposal.
	compacting kv.Revision
	threshold  kv.Timestamp // the GC threshold, including proposed changes to it
	// gaps lists the ranges of skipped revisions, including proposed ones. Reads share the slice,
	// so it is replaced and never modified.
	gaps kv.RevisionGaps

	order txn.FIFO[*recent]
	byKey map[string]*recent // the newest change to each key
	// sorted holds the newest change to each key among the first indexed changes of order. Most
	// changes are dropped before any request reads a range, so they are sorted only on demand.
	sorted  *btree.BTreeG[*recent]
	indexed int
	probe   recent // reusable search key for sorted
}

// unsortedMax bounds the changes that the event loop sorts for one request.
const unsortedMax = 1024

// recent is a change that the leader keeps in memory because the engine may not contain it yet.
type recent struct {
	*change
	older, newer *recent // adjacent changes to the same key
	inSorted     bool
}

// change is the effect of a transaction on one key.
type change struct {
	kv.KeyValue // only Key and ModRevision are set for a deletion
	deleted     bool
	previous    previous
}

// previous is the state of a key before a change.
type previous struct {
	known bool
	value *kv.KeyValue // nil if the key was absent
}

func newHistory() history {
	return history{
		byKey: map[string]*recent{}, probe: recent{change: &change{}},
		sorted: btree.NewG(32, func(a, b *recent) bool { return bytes.Compare(a.Key, b.Key) < 0 }),
	}
}

func (h *history) begin(newest, compacted kv.Revision, gaps kv.RevisionGaps) {
	h.gaps = gaps
	h.proposed = newest
	h.committed = newest
	h.applied = newest
	h.compacted = compacted
	h.compacting = compacted
}

// isNext reports whether r follows the newest proposed revision, directly or across a recorded gap.
func (h *history) isNext(r kv.Revision) bool {
	return r == h.proposed+1 || slices.Contains(h.gaps, kv.RevisionGap{After: h.proposed, To: r})
}

// add records a proposed change. Changes to one key must be added in revision order.
func (h *history) add(c *change) {
	r := &recent{change: c, older: h.byKey[string(c.Key)]}
	if r.older != nil {
		r.older.newer = r
	}
	h.byKey[string(c.Key)] = r
	h.order.Push(r)
	h.sort(h.order.Len() - unsortedMax)
}

// sort extends h.sorted to the first n changes.
func (h *history) sort(n int) {
	for h.indexed < n {
		r := *h.order.At(h.indexed)
		replaced, ok := h.sorted.ReplaceOrInsert(r)
		if ok {
			replaced.inSorted = false
		}
		r.inSorted = true
		h.indexed++
	}
}

// trim drops the changes up to a revision, provided that they are applied.
func (h *history) trim(upTo kv.Revision) {
	upTo = min(upTo, h.applied)
	for h.order.Len() > 0 && (*h.order.At(0)).ModRevision <= upTo {
		r, _ := h.order.Pop()
		h.indexed = max(h.indexed-1, 0)
		// A change that a newer one has replaced in sorted must not be deleted there. The tree
		// compares only keys, so that would remove the newer change.
		if r.inSorted {
			h.sorted.Delete(r)
		}
		if r.newer == nil {
			delete(h.byKey, string(r.Key))
		} else {
			r.newer.older = nil
		}
	}
}

// newest returns the newest change to a key at or below a revision, where 0 means no bound. It
// returns nil if there is none, in which case the engine's version is current.
func (h *history) newest(k kv.Key, at kv.Revision) *recent {
	return h.byKey[string(k)].atOrBelow(at)
}

func (r *recent) atOrBelow(at kv.Revision) *recent {
	for r != nil && at != 0 && r.ModRevision > at {
		r = r.older
	}
	return r
}

// in calls fn, in key order, with the newest change at or below a revision for each key in the
// span.
func (h *history) in(s kv.Span, at kv.Revision, fn func(*recent)) {
	visit := func(r *recent) bool {
		if len(s.End) != 0 && bytes.Compare(r.Key, s.End) >= 0 {
			return false
		}
		r = r.atOrBelow(at)
		if r != nil {
			fn(r)
		}
		return true
	}
	h.sort(h.order.Len())
	h.probe.Key = s.Start
	h.sorted.AscendGreaterOrEqual(&h.probe, visit)
}

// unappliedIn reports whether any of the keys has an unapplied change at or below a revision.
func (h *history) unappliedIn(k kv.Keys, at kv.Revision) bool {
	if at <= h.applied {
		return false
	}
	if len(k.End) == 0 {
		r := h.newest(k.Key, at)
		return r != nil && r.ModRevision > h.applied
	}
	lacks := false
	h.in(k.Span(), at, func(r *recent) { lacks = lacks || r.ModRevision > h.applied })
	return lacks
}

// readable returns the revisions that a read may request.
func (h *history) readable() readable {
	return readable{oldest: h.compacted, newest: h.proposed, gaps: h.gaps}
}

// readable is an inclusive range of revisions, excluding the gaps. An oldest of 0 means that the
// range starts at the first revision.
type readable struct {
	oldest, newest kv.Revision
	gaps           kv.RevisionGaps
}

// check returns an error if the revision is compacted, in the future or inside a gap.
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
	e := kv.Errorf(kv.TooOld, "revision %d is compacted: the oldest readable revision is %d", at, oldest)
	e.Oldest = kv.Timestamp(oldest)
	return e
}
