package router

import (
	"container/list"
	"sync"
	"sync/atomic"

	"github.com/kvd-db/kvd/kv"
)

// undated tracks the open snapshots that have read without a timestamp, to keep them from seeing
// this client's later commits. A program that reads a snapshot, writes, and reads the snapshot
// again must find it unchanged.
type undated struct {
	began atomic.Uint64 // number of snapshots ever registered
	open  atomic.Int64  // length of the list all, readable without mu
	mu    sync.Mutex
	all   list.List // *Undated snapshots with no upper bound yet, oldest first
}

// Undated is an open snapshot that has no timestamp yet.
//
// The field before is 0, or the timestamp of the first commit of this client that both began after
// the snapshot's first read and has succeeded. The snapshot must stay strictly below it.
type Undated struct {
	in     *undated
	number uint64
	place  *list.Element // nil once removed from the list; guarded by in.mu
	before atomic.Uint64
}

// Undated registers a snapshot that has completed its first read without a timestamp. The caller
// must call Release.
func (r *Router) Undated() *Undated {
	d := &r.undated
	d.mu.Lock()
	defer d.mu.Unlock()
	u := &Undated{in: d, number: d.began.Add(1)}
	u.place = d.all.PushBack(u)
	d.open.Add(1)
	return u
}

// Latest returns the upper bound for the snapshot's timestamp, or 0 if there is none. The bound was
// allocated after the first read.
func (u *Undated) Latest() kv.Timestamp {
	if c := u.before.Load(); c != 0 {
		return kv.Timestamp(c - 1)
	}
	return 0
}

// Release unregisters the snapshot. It is a no-op on a nil or already released Undated.
func (u *Undated) Release() {
	if u == nil {
		return
	}
	u.in.mu.Lock()
	defer u.in.mu.Unlock()
	u.in.remove(u)
}

func (d *undated) remove(u *Undated) {
	if u.place != nil {
		d.all.Remove(u.place)
		u.place = nil
		d.open.Add(-1)
	}
}

// committed sets the commit timestamp at as the bound of all snapshots whose first read had
// finished when the commit began. began is the number of snapshots registered at that time. The
// commit timestamp is later than everything those first reads saw.
func (d *undated) committed(at kv.Timestamp, began uint64) {
	if at == 0 || d.open.Load() == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for e := d.all.Front(); e != nil; e = d.all.Front() {
		u := e.Value.(*Undated)
		if u.number > began {
			return
		}
		u.before.Store(uint64(at))
		d.remove(u)
	}
}
