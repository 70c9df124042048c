package mvcc

import (
	"bytes"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
)

// spans records which partition's replica owns each key span in this store.
//
// Invariant: entries do not overlap, and each partition has at most one entry.
type spans struct {
	bySpan *btree.BTreeG[claimedSpan] // ordered by start key
	byID   map[kv.PartitionID]kv.Span
}

type claimedSpan struct {
	span      kv.Span
	partition kv.PartitionID
}

func startsBefore(a, b claimedSpan) bool { return bytes.Compare(a.span.Start, b.span.Start) < 0 }

// ClaimSpan reserves span for a replica of partition p that is about to be created in this store.
// If another partition owns or has reserved part of the span, ClaimSpan reserves nothing and
// returns that partition. Otherwise it returns 0.
//
// A reservation lasts until ReleaseSpan or until the store is reopened, after which the spans are
// rebuilt from the existing replicas. Calls of ClaimSpan and ReleaseSpan must not run concurrently.
func (e *Engine) ClaimSpan(p kv.PartitionID, span kv.Span) (holder kv.PartitionID, err error) {
	const degree = 32
	if e.spans == nil {
		states, err := e.Replicas()
		if err != nil {
			return 0, err
		}
		e.spans = &spans{bySpan: btree.NewG(degree, startsBefore), byID: map[kv.PartitionID]kv.Span{}}
		for i := range states {
			e.spans.put(states[i].Descriptor.Partition, states[i].Descriptor.Span)
		}
	}
	e.ReleaseSpan(p)
	if holder := e.spans.overlapping(span); holder != 0 {
		return holder, nil
	}
	e.spans.put(p, span)
	return 0, nil
}

// ReleaseSpan releases the span of partition p's replica, whose data has been deleted.
func (e *Engine) ReleaseSpan(p kv.PartitionID) {
	if e.spans == nil {
		return // nothing to release: the first ClaimSpan will load only existing replicas
	}
	if span, ok := e.spans.byID[p]; ok {
		e.spans.bySpan.Delete(claimedSpan{span: span})
		delete(e.spans.byID, p)
	}
}

// HoldSpan records the span of a replica after a split or an ingestion. The keys must already be
// claimed by this replica or by the replica from which it was split.
func (e *Engine) HoldSpan(p kv.PartitionID, span kv.Span) {
	if e.spans != nil {
		e.ReleaseSpan(p)
		e.spans.put(p, span)
	}
}

func (x *spans) put(p kv.PartitionID, span kv.Span) {
	x.bySpan.ReplaceOrInsert(claimedSpan{span, p})
	x.byID[p] = span
}

// overlapping returns a partition whose span overlaps span, or 0 if there is none. Entries are
// disjoint, so only the last entry that starts before span.End needs to be checked.
func (x *spans) overlapping(span kv.Span) (p kv.PartitionID) {
	look := func(h claimedSpan) bool {
		if h.span.Overlaps(span) {
			p = h.partition
		}
		// The entry starts at span.End, so check the previous one.
		return len(span.End) != 0 && bytes.Equal(h.span.Start, span.End)
	}
	if len(span.End) == 0 {
		x.bySpan.Descend(look)
	} else {
		x.bySpan.DescendLessOrEqual(claimedSpan{span: kv.Span{Start: span.End}}, look)
	}
	return p
}
