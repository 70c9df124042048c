package check

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// StaleRead is a read whose client asked for a state that is at most Bound old.
type StaleRead struct {
	Op    *Op
	Bound time.Duration
}

// WithinBounds checks that the state of each stale read includes every commit that was acknowledged,
// in true time, more than its bound and the tolerance before the read began.
func WithinBounds(h *History, reads []StaleRead, tolerance time.Duration) []Finding {
	var commits []*Op
	for _, o := range h.Ops {
		if o.Kind == Commit && o.Result == Done && o.Timestamp != 0 {
			commits = append(commits, o)
		}
	}
	slices.SortStableFunc(commits, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
	for i := 1; i < len(commits); i++ { // keep those that raise the highest acknowledged timestamp
		if commits[i].Timestamp < commits[i-1].Timestamp {
			commits[i] = commits[i-1]
		}
	}
	for _, r := range reads {
		due := r.Op.Call - Time(r.Bound+tolerance)
		n, _ := slices.BinarySearchFunc(commits, due, func(o *Op, t Time) int { return cmp.Compare(o.Return, t) })
		if r.Op.Result != Done || n == 0 || commits[n-1].Timestamp <= r.Op.Timestamp {
			continue
		}
		missed := commits[n-1]
		return []Finding{{Check: "stale reads keep their bounds", Ops: []*Op{missed, r.Op}, Text: fmt.Sprintf(
			"a read that may be %v stale lacks a commit that was acknowledged %v before it", r.Bound, time.Duration(r.Op.Call-missed.Return))}}
	}
	return nil
}
