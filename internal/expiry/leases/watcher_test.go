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

// distant is a cluster whose leases have all ended. It counts the round trips that lookups take.
type distant struct {
	refused    kv.LeaseID // its first lookup fails
	together   bool
	roundTrips int
}

func (*distant) Leases() (kv.Keyspace, *kv.Error) { return kv.Keyspace{ID: 3}, nil }

func (c *distant) Together(n int, f func(int)) {
	c.roundTrips++
	c.together = true
	for i := range n {
		f(i)
	}
	c.together = false
}

func (c *distant) Revisioned(_ kv.Keyspace, q *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error) {
	if q.Lease != nil && !c.together {
		c.roundTrips++
	}
	if q.Lease != nil && q.Lease.Look.ID == c.refused {
		c.refused = 0
		return nil, kv.Errorf(kv.Unavailable, "overloaded")
	}
	return &kv.RevisedAnswer{Revision: 9, Leases: []kv.LeaseState{{}}}, nil
}

func TestWatcherLooksUpManyLeasesInOneRoundTrip(t *testing.T) {
	var all []kv.LeaseID
	for l := range kv.LeaseID(2 * lookupsMax) {
		all = append(all, l+1)
	}
	var w Watcher
	w.Watch(all)
	c := &distant{refused: 1}
	ended, again := w.Poll(c)
	if again || !slices.Equal(ended, all[1:lookupsMax]) {
		t.Fatalf("beside a refused lookup, %v have ended; again: %t", ended, again)
	}
	for again = true; again; {
		var more []kv.LeaseID
		more, again = w.Poll(c)
		ended = append(ended, more...)
	}
	if slices.Sort(ended); !slices.Equal(ended, all) || c.roundTrips != 3 {
		t.Errorf("%v have ended after %d round trips, want all after 3", ended, c.roundTrips)
	}
}
