package router

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A node that is paused when a client first greets it must not lengthen that client's timeouts.
func TestDistanceIgnoresOneSlowNode(t *testing.T) {
	_, r := newLone(t)
	exchange := func(address string, took, want time.Duration) {
		t.Helper()
		r.routeTo(address).noteExchange(took)
		if got := r.Distance(); got != want {
			t.Errorf("after %v at %s, the distance is %v, want %v", took, address, got, want)
		}
	}
	exchange("distant", 150*time.Millisecond, 150*time.Millisecond)
	exchange("near", time.Millisecond, 0)
	exchange("paused", 5*time.Second, 0)
	r.distances.within.Store(int64(100 * time.Millisecond))
	exchange("near", time.Millisecond, 101*time.Millisecond) // by way of the near node
}

// The map that comes with the recorded time spares a stale read the core's leader. It also corrects the
// map of a node outside the core, which can be seconds old.
func TestRecordedTimeLearnsTheKeyspace(t *testing.T) {
	l, r := newLone(t)
	source := l.Info().Address
	r.distances.source.Store(&source)
	for _, step := range []struct{ listed, want kv.KeyspaceID }{{1, 1}, {5, 5}, {1, 5}} {
		l.topology = func() (*kv.Topology, *kv.Error) {
			ks := kv.Keyspace{ID: step.listed, Name: "a", Scheme: kv.SchemeRange}
			d := &kv.Descriptor{Partition: kv.PartitionID(2 * ks.ID), Keyspace: ks.ID, Span: ks.Span(), Generation: 1}
			return &kv.Topology{Version: kv.VersionFloor, Keyspaces: []kv.Keyspace{ks}, Partitions: []kv.PartitionInfo{{Descriptor: d}}, Time: &kv.ClusterTime{}}, nil
		}
		if r.RecordedTime(t.Context(), "a") == nil {
			t.Fatal("the node's record was not returned")
		}
		ks := r.Keyspaces()["a"]
		if _, found := r.session.Map.Find(ks.FullKey(nil), false); ks.ID != step.want || !found {
			t.Errorf("after a map with ID %d: the keyspace has ID %d, want %d; its partition is known: %v", step.listed, ks.ID, step.want, found)
		}
	}
}
