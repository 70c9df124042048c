package view

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// holds completes the answer to a read of newest versions: it is the state from the newest version that the read met until
// what the node had observed when the read arrived (rule D11).
func (t *Task) setValidity(resp *kv.Response, newest kv.Timestamp, view versions) *Result {
	kept, ok := view.Replica(t.Partition)
	if !ok {
		return Failed(replicaRemoved(t.Partition))
	}
	// A deletion below the GC threshold may be gone. Since is never 0, so that nothing holds at a node that has observed nothing.
	resp.Since, resp.Timestamp = max(newest, kept.GC, 1), t.Until
	return &Result{Response: resp}
}

// executeUnchanged finds out until when keys stayed as they were at the timestamp at which they were read before (rule D12).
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
	for i := range t.Candidates { // each is a write of one of the keys, whether its lock is still there or not
		if c := t.Candidates[i].Timestamp; c > before {
			until = min(until, c-1)
		}
	}
	return &Result{Response: &kv.Response{Timestamp: until, Term: t.Term, Heard: t.Heard}}
}
