package link

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

func TestCopiesAreNotHeard(t *testing.T) { copiesAreNotHeard(t) }

// copiesAreNotHeard: a restart takes the place of what was there; a copy does not.
func copiesAreNotHeard(t testing.TB) {
	t.Helper()
	first := sampleHandshake()
	restart := first
	restart.Incarnation, restart.Instance = first.Incarnation+1, 6
	copied, old := first, first
	copied.Instance, copied.Address = 6, "127.0.0.1:9"
	old.Instance, old.Incarnation = 6, first.Incarnation-1
	for name, c := range map[string]struct {
		second Handshake
		ended  bool          // the first one's link
		after  time.Duration // the last that it said
		heard  bool
	}{
		"the same again":                    {first, false, 0, true},
		"a restart":                         {restart, true, 0, true},
		"a restart elsewhere, first silent": {restart, false, first.Support, true},
		"a copy of a running node":          {restart, false, first.Support / 2, false},
		"a copy of a stopped node":          {copied, false, 0, false},
		"when the first has gone":           {copied, true, time.Hour, false},
		"an old copy":                       {old, true, time.Hour, false},
	} {
		r := testReceiver(func() Handshake { return Handshake{} }, func(kv.NodeID, []node.Message, int) bool { return true })
		now := time.Now()
		x, serial, _ := r.begin(&first, now)
		if c.ended {
			x.end(serial)
		}
		_, _, why := r.begin(&c.second, now.Add(c.after))
		if (why == nil) != c.heard {
			t.Errorf("%s: refused with %v, want heard %v", name, why, c.heard)
		}
		if why != nil && why.Other != instanceOf(&first) {
			t.Errorf("%s: it is told of %+v", name, why.Other)
		}
		if !c.heard && !c.ended && !r.accept(x, serial, first.Node, nil, 0) {
			t.Errorf("%s: the one that was there is not heard any more", name)
		}
	}
}

// Of two instances that hear of each other one ends, and never both.
func TestOneOfTwoDuplicatesEnds(t *testing.T) {
	instances := []peering.Instance{{Incarnation: 5, ID: 1}, {Incarnation: 5, ID: 2}, {Incarnation: 6, ID: 1}, {Incarnation: 7}}
	for _, a := range instances {
		for _, b := range instances {
			if a != b && a.Yields(b) == b.Yields(a) {
				t.Errorf("%+v and %+v: both or neither", a, b)
			}
		}
	}
}

func TestWhoIsRefusedEnds(t *testing.T) {
	self := sampleHandshake()
	stronger := &peering.Duplicate{Node: 2, Self: self.Address, Other: peering.Instance{Incarnation: self.Incarnation, ID: self.Instance + 1, Address: "127.0.0.1:8"}}
	weaker := &peering.Duplicate{Node: 2, Self: self.Address, Other: peering.Instance{Incarnation: self.Incarnation - 1, ID: 99, Address: "127.0.0.1:8"}}
	for name, c := range map[string]struct {
		err    error
		linked bool
		again  time.Duration // it is told so twice
		ends   bool
		renews bool
	}{
		"a broken link":  {errors.New("reset"), false, time.Hour, false, false},
		"a stronger one": {stronger, true, 0, true, false},
		"a weaker one, heard elsewhere, at first":   {weaker, true, peering.GracePeriod / 2, false, false},
		"a weaker one, which has ended, for a peer": {weaker, true, peering.GracePeriod + 1, false, true},
		"a weaker one, for a moment":                {weaker, false, peering.GracePeriod / 2, false, false},
		"a weaker one, and nobody listens":          {weaker, false, peering.GracePeriod + 1, true, false},
	} {
		var failure error
		renewed := false
		x := &duplicateWatch{self: func() Handshake { return self }, fail: func(err error) { failure = err }, renewIncarnation: func() { renewed = true }}
		now := time.Now()
		x.linkChanged(c.err, c.linked, now)
		x.linkChanged(c.err, c.linked, now.Add(c.again))
		if (failure != nil) != c.ends {
			t.Errorf("%s: ended with %v, want an end: %v", name, failure, c.ends)
		}
		if renewed != c.renews {
			t.Errorf("%s: a new incarnation: %v, want %v", name, renewed, c.renews)
		}
		if failure != nil && (kv.KindOf(failure) != kv.Denied || !strings.Contains(failure.Error(), "127.0.0.1:8")) {
			t.Errorf("%s: it says %v", name, failure)
		}
	}
}

// A copy is told over the link who is there.
func TestDuplicateIsTold(t *testing.T) {
	first, copied := sampleHandshake(), sampleHandshake()
	copied.Instance, copied.Address = 6, "127.0.0.1:9"
	r := testReceiver(func() Handshake {
		return Handshake{Protocol: Protocol, Oldest: kv.VersionFloor, Cluster: 7, Node: 1, Support: time.Second}
	}, func(kv.NodeID, []node.Message, int) bool { return true })
	if _, _, err := r.begin(&first, time.Now()); err != nil {
		t.Fatal(err)
	}
	a, b := pipe(t)
	go func() {
		_, _ = b.Read(make([]byte, len(Magic)))
		_ = r.Serve(b, anyLane)
	}()
	_, err := newLink(a).greet(&copied)
	want := &peering.Duplicate{Node: copied.Node, Self: copied.Address, Other: instanceOf(&first)}
	if !reflect.DeepEqual(err, want) {
		t.Errorf("it is told %v, want %v", err, want)
	}
}

func FuzzDecodeDuplicate(f *testing.F) {
	f.Add(appendDuplicate(nil, &peering.Duplicate{Node: 1, Other: peering.Instance{Incarnation: 2, ID: 3, Address: "a:1"}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		e := (*peering.Duplicate)(nil)
		if err := decodeDuplicate(b, "b:1"); errors.As(err, &e) && string(appendDuplicate(nil, e)) != string(b) {
			t.Fatalf("%x became %+v", b, e)
		}
	})
}
