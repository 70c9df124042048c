package view

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// LockValues is a Look that fills in the values of lost writes from their locks, because the leader
// keeps only the keys in memory. Result.Found is a LockValues with the first page of completed
// writes.
type LockValues []kv.LostWrite

// Length implements Look.
func (LockValues) Length() Length { return Long }

// ExecuteAtHand implements Look.
func (LockValues) ExecuteAtHand(*Task, mvcc.Newest) (*Result, bool) { return nil, false }

// Execute implements Look. It omits locks that have been resolved in the meantime.
func (x LockValues) Execute(_ *Task, r *mvcc.Reader) *Result {
	var page LockValues
	for i, bytes := 0, 0; i < len(x) && bytes < kv.LostWritesPageBytes; i++ {
		w := x[i]
		k, ok, err := r.LockOn(w.Key)
		if err != nil {
			return Failed(err)
		}
		if ok && k.ID == w.ID {
			w.Kind, w.Value = k.Write, k.Value
			page, bytes = append(page, w), bytes+w.Bytes()
		}
	}
	return &Result{Found: page}
}
