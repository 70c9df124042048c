package kv

import "slices"

// RevisionGap is the range of revisions strictly between After and To. The keyspace skipped them
// because history that was lost may have used them (rules R28 to R33). The state at To equals the
// state at After.
type RevisionGap struct {
	After Revision `json:"after"`
	To    Revision `json:"to"`
}

// RevisionGaps are the gaps of one keyspace, in ascending order.
type RevisionGaps []RevisionGap

// RevisionGapsMax is the maximum number of gaps above a keyspace's compacted revision.
const RevisionGapsMax = 1000

// Around returns the gap (range of skipped revisions) that contains r, and whether there is one.
func (gaps RevisionGaps) Around(r Revision) (RevisionGap, bool) {
	for _, g := range gaps {
		if g.After < r && r < g.To {
			return g, true
		}
	}
	return RevisionGap{}, false
}

// Skip returns the first revision at or after r that is not in a gap.
func (gaps RevisionGaps) Skip(r Revision) Revision {
	if g, ok := gaps.Around(r); ok {
		return g.To
	}
	return r
}

// Between returns a copy of the gaps whose To is in the range (after, upTo].
func (gaps RevisionGaps) Between(after, upTo Revision) (kept RevisionGaps) {
	for _, g := range gaps {
		if after < g.To && g.To <= upTo {
			kept = append(kept, g)
		}
	}
	return kept
}

// Back returns the revision n changes before r, not counting the revisions that gaps skip, or 0 if
// there were fewer changes.
func (gaps RevisionGaps) Back(r, n Revision) Revision {
	for _, g := range slices.Backward(gaps) {
		if g.To <= r && r-g.To < n {
			r, n = g.After, n-(r-g.To)
		}
	}
	return r - min(r, n)
}

// Valid reports whether the gaps are ordered, disjoint, and possible in a keyspace at revision
// newest.
func (gaps RevisionGaps) Valid(newest Revision) bool {
	last := Revision(1)
	for _, g := range gaps {
		if g.After < last || g.To <= g.After {
			return false
		}
		last = g.To
	}
	return len(gaps) == 0 || last <= newest
}

// Jump raises the revision of a live keyspace to To and records the gap. It has no effect if the
// keyspace has already reached To, so it can be repeated safely.
type Jump struct{ To Revision }

// JumpTarget returns the revision at which a keyspace continues when its history after newest may
// be lost. That revision is the current time in microseconds (rule R28). No keyspace creates a
// revision every microsecond, so the time exceeds all lost revisions, including those that followed
// an earlier jump.
//
// If newest is ahead of the clock, JumpTarget falls back to a fixed increment and byClock is false.
// The caller must then warn, because a second jump from the same revision would reuse revisions.
func JumpTarget(now Timestamp, newest Revision) (to Revision, byClock bool) {
	const (
		headroom  = 1_000_000 // revisions; covers lost writes of a cluster whose clock was slightly ahead
		increment = 1_000_000_000
	)
	if to := Revision(now.UnixMillis()) * 1000; to > newest+headroom {
		return to, true
	}
	return newest + increment, false
}
