package lifecycle

import (
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

func TestNoClusterIsFoundedWithAnOlderRelease(t *testing.T) {
	v := newVillage(t)
	v.older = "b:1"
	a := v.start(v.empty(), "a:1", "a:1", "b:1")
	v.start(v.empty(), "b:1", "a:1", "b:1")
	if err := a.step(a); !reflect.DeepEqual(err, BelowFloor("the node at b:1")) || a.store.Cluster != 0 {
		t.Errorf("got %v, and the store is %+v", err, a.store)
	}
}

func TestEmptyNodeDoesNotRegisterBelowTheFloor(t *testing.T) {
	v := newVillage(t)
	v.low = "b:1"
	a, b := v.start(v.empty(), "a:1", "a:1", "b:1"), v.start(v.empty(), "b:1", "a:1", "b:1")
	if !steps(t, a, b) {
		t.Fatal("no cluster was founded with an empty node of 0.6.0")
	}
	c := v.start(v.empty(), "c:1", "b:1")
	if err := c.step(c); !reflect.DeepEqual(err, BelowFloor("a node in the cluster of b:1")) || v.joins != 0 {
		t.Errorf("got %v after %d registrations", err, v.joins)
	}
}

func TestOldStoreIsMarkedOnlyIfNoOlderPeerRuns(t *testing.T) {
	v := newVillage(t)
	a, b := v.start(v.empty(), "a:1", "a:1", "b:1"), v.start(v.empty(), "b:1", "a:1", "b:1")
	if !steps(t, a, b) {
		t.Fatal("no cluster was formed")
	}
	old := node.Versions{Marked: 9, Reached: 9}
	a.store.Versions = old
	v.older = "b:1"
	if err := a.Start(a); !reflect.DeepEqual(err, BelowFloor("the node at b:1")) || a.store.Versions != old {
		t.Errorf("beside an older release: %v, with %+v", err, a.store.Versions)
	}
	v.stop(b)
	a.VersionMax = kv.VersionFloor - 1
	if err := a.Start(a); kv.KindOf(err) != kv.Denied || a.store.Versions != old {
		t.Errorf("with a hold below the floor: %v, with %+v", err, a.store.Versions)
	}
	if err := a.migrate(a); err != nil || a.store.Versions != (node.Versions{Marked: kv.VersionFloor, Reached: 9}) {
		t.Errorf("after the migration: %v, with %+v", err, a.store.Versions)
	}
	if err := a.checkHold(); err != nil {
		t.Errorf("the mark does not outrank the hold: %v", err)
	}
}
