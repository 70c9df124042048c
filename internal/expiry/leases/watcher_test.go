package leases

import (
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// oversized is a cluster whose changes exceed the limit of a response. It is the set of its leases.
type oversized map[kv.LeaseID]bool

func (oversized) Leases() (kv.Keyspace, *kv.Error) { return kv.Keyspace{ID: 3}, nil }

func (c oversized) Revisioned(_ kv.Keyspace, q *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error) {
	switch {
	case q.Changes != nil:
		return nil, kv.LimitError("bytes", 1, 2, "")
	case q.Lease != nil && c[q.Lease.Look.ID]:
		return &kv.RevisedAnswer{Leases: []kv.LeaseState{{TTL: 5}}}, nil
	}
	return &kv.RevisedAnswer{Revision: 9, Leases: []kv.LeaseState{{}}}, nil
}

func TestWatcherLooksUpTheEndsThatItMisses(t *testing.T) {
	var w Watcher
	c := oversized{2: true, 3: true}
	want := func(leases ...kv.LeaseID) {
		t.Helper()
		if ended, again := w.Poll(c); again || !slices.Equal(ended, leases) {
			t.Errorf("%v have ended, want %v; again: %t", ended, leases, again)
		}
	}
	w.Watch([]kv.LeaseID{1, 2, 3})
	want(1)
	want()
	delete(c, 3)
	want(3)
	w.Watch([]kv.LeaseID{1}) // a late write
	want(1)
}
