package view

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// setValidity completes the response to a read of the newest versions with the interval in which it
// is valid. The interval runs from the newest version that the read encountered to the timestamp
// that the node had observed when the read arrived (rule D11).
func (t *Task) setValidity(resp *kv.Response, newest kv.Timestamp, view versions) *Result {
	kept, ok := view.Replica(t.Partition)
	if !ok {
		return Failed(replicaRemoved(t.Partition))
	}
	// Tombstones below the GC threshold may have been deleted. Since is at least 1, so that the
	// interval is empty if the node has not observed any timestamp.
	resp.Since = max(newest, kept.GC, 1)
	resp.Timestamp = t.Until
	return &Result{Response: resp}
}

// executeUnchanged returns the latest timestamp, up to the task's, at which the keys still had the
// values that were read earlier (rule D12).
func (t *Task) executeUnchanged(r *mvcc.Reader) *Result {
	before, until := t.Read.Unchanged, t.At
	if err := t.checkRetained(r, before); err != nil {
		return &Result{Err: err}
	}
	for _, k := range t.Read.Keys {
		c, ok, err := r.FirstAfter(k, before)
		if err != nil {
			return Failed(err)
		}
		if ok {
			until = min(until, c-1)
		}
	}
	// Each candidate (a committed transaction's lock) is a write to one of the keys, whether or not
	// the lock still exists.
	for i := range t.Candidates {
		if c := t.Candidates[i].Timestamp; c > before {
			until = min(until, c-1)
		}
	}
	return &Result{Response: &kv.Response{Timestamp: until, Term: t.Term, Observed: t.Observed}}
}
