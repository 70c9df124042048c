package view

import (
	"strconv"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// LockValues is a Look that reads the values of lost writes, whose outcome was deleted with their
// anchor's keyspace, from their locks. The leader keeps only the keys in memory. Result.Found is a
// LockValues with the first page of the writes, including their values.
type LockValues []kv.LostWrite

// Length classifies the read of lock values as Long.
func (LockValues) Length() Length { return Long }

// ExecuteCached returns false, because locks are not in the version cache.
func (LockValues) ExecuteCached(*Task, mvcc.Newest) (*Result, bool) { return nil, false }

// Execute reads the values of one page of locks. It omits locks that have been resolved in the
// meantime.
func (x LockValues) Execute(_ *Task, r *mvcc.Reader) *Result {
	var page LockValues
	for i, bytes := 0, 0; i < len(x) && bytes < kv.LostWritesPageBytes; i++ {
		w := x[i]
		k, ok, err := r.LockOf(w.Key, w.ID)
		if err != nil {
			return Failed(err)
		}
		if ok && k.Write == kv.WriteAdd {
			a, err := command.DecodeAddition(k.Value)
			if err != nil {
				return Failed(err)
			}
			k.Value = strconv.AppendInt(nil, a.Delta, 10)
		}
		if ok {
			w.Kind = k.Write
			w.Value = k.Value
			page = append(page, w)
			bytes += w.Bytes()
		}
	}
	return &Result{Found: page}
}
