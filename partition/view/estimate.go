package view

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// A span is counted unless its samples reach both of these (rule S27).
const (
	// estimateSamplesMin bounds the standard error of the bytes at 18% even if the keys were written in random order.
	estimateSamplesMin = 32
	// estimateKeysMin applies because samples are picked by size, and may miss many thousand small keys
	// among large values. Fewer keys are also quick to count.
	estimateKeysMin = 50_000
)

// extrapolate returns the result of a Scan with Estimate, or nil if its samples are too few to tell.
func (t *Task) extrapolate(r *mvcc.Reader) *Result {
	if len(t.Samples) < estimateSamplesMin {
		return nil
	}
	x, err := r.Extrapolate(t.Samples)
	if err != nil {
		return Failed(err)
	}
	if x.Weight < estimateSamplesMin || x.Keys < estimateKeysMin {
		return nil
	}
	return &Result{Response: &kv.Response{
		Count: x.Keys, Size: x.Bytes, Sampled: true, Timestamp: t.At, Term: t.Term, Observed: t.Observed,
	}}
}
