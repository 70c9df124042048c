package view

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/limits"
)

// executeValidation checks that no key has changed between a transaction's reads and its commit
// timestamp, which is the task's (rule K4).
func (t *Task) executeValidation(view versions) *Result {
	start := t.Read.Unchanged
	if err := t.checkRetained(view, start); err != nil {
		return &Result{Err: err}
	}
	for _, c := range t.Candidates {
		if c.Timestamp > start {
			return t.changed(c.Key, c.ID)
		}
	}
	for _, k := range t.Read.Keys {
		v, ok, err := view.Get(k, t.At)
		if err != nil {
			return Failed(err)
		}
		if ok && v.Timestamp > start {
			return t.changed(k, v.ID)
		}
		if ok && t.Clock.IsOverdue(v.Lifetime(), start) {
			return &Result{Err: t.Lagging()} // the commit starts over in two phases, which forces the expiry
		}
	}
	return &Result{Response: &kv.Response{Timestamp: t.At, Term: t.Term, Observed: t.Observed}}
}

func (t *Task) changed(key kv.Key, by kv.TxID) *Result {
	e := limits.KeyError(kv.Conflict, key, "modified after %v; read it again", t.Read.Unchanged)
	e.Partition = t.Partition
	e.ID = by
	return &Result{Err: e}
}
