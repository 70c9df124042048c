package mvcc

import (
	"math"
	"sync"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// retained caches the replica metadata that every read needs. Reading it from Pebble would cost a
// fifth as much as a short scan.
//
// Invariant (rule S17): an entry holds the committed state, and its tag becomes changing before
// another state can be visible. So if an open view includes the batch in the tag, the entry equals
// the state in that view.
type retained struct {
	mu          sync.RWMutex
	byPartition map[kv.PartitionID]retainedEntry
}

type retainedEntry struct {
	Retained
	batch uint64 // views that include the batch with this number may use the entry
}

// changing is a batch number that no view includes.
const changing = math.MaxUint64

// Retained is the metadata of a replica that describes the keys and versions that the store retains
// for it.
type Retained struct {
	Replica    kv.ReplicaID
	GC         kv.Timestamp   // GC threshold; versions overwritten before it may be deleted (rule D6)
	Descriptor *kv.Descriptor // must not be modified
	Sealed     bool
}

func retainedOf(s *ReplicaState) Retained {
	return Retained{Replica: s.Replica, GC: s.GC, Descriptor: new(s.Descriptor), Sealed: s.Sealed}
}

// replicaChanges holds the new metadata of replicas. That of a deleted replica is zero.
type replicaChanges map[kv.PartitionID]Retained

func (b *Batch) changeReplica(p kv.PartitionID, to Retained) {
	if b.replicas == nil {
		b.replicas = replicaChanges{}
	}
	b.replicas[p] = to
}

// changeReplicas calls commit, which writes the changes to the store, and keeps the cache in step.
// Only one goroutine at a time may change a given replica.
func (e *Engine) changeReplicas(changes replicaChanges, commit func() error) error {
	for p := range changes { // iteration order does not matter
		old, _ := e.Replica(p)
		e.retained.set(p, old, changing)
	}
	// After an error, the entries keep the tag changing. Views then read the state from the store,
	// which is right whether or not the commit took effect.
	if err := commit(); err != nil {
		return err
	}
	e.opts.Interleave.At(interleave.Committing)
	for p, to := range changes {
		e.retained.set(p, to, e.versionCache.visible.Load())
	}
	return nil
}

func (t *retained) set(p kv.PartitionID, x Retained, batch uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x.Descriptor == nil {
		delete(t.byPartition, p)
	} else {
		t.byPartition[p] = retainedEntry{x, batch}
	}
}

// get returns the entry for p, unless it is newer than the batch with the number seen.
func (t *retained) get(p kv.PartitionID, seen uint64) (Retained, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if x, ok := t.byPartition[p]; ok && x.batch <= seen {
		return x.Retained, true
	}
	return Retained{}, false
}

// Replica returns the metadata of partition p's replica in this view. It returns false if the view
// has no replica, or if its state is unreadable; ReplicaState tells these apart.
func (r *Reader) Replica(p kv.PartitionID) (Retained, bool) {
	r.e.opts.Interleave.At(interleave.Reading)
	if x, ok := r.e.retained.get(p, r.lastBatch); ok {
		return x, true
	}
	s, ok, err := r.ReplicaState(p)
	if !ok || err != nil {
		return Retained{}, false
	}
	return retainedOf(&s), true
}

// Replica returns the committed metadata of partition p's replica, or false if there is no replica.
// It must not be combined with data from a view.
func (e *Engine) Replica(p kv.PartitionID) (Retained, bool) { return e.retained.get(p, changing) }

// GCThreshold returns the GC threshold of partition p's replica in this view. It returns false if
// Replica does.
func (r *Reader) GCThreshold(p kv.PartitionID) (kv.Timestamp, bool) {
	x, ok := r.Replica(p)
	return x.GC, ok
}

// loadRetained populates the cache when the store is opened.
func (e *Engine) loadRetained() error {
	states, err := e.Replicas()
	if err != nil {
		return err
	}
	for i := range states {
		e.retained.set(states[i].Descriptor.Partition, retainedOf(&states[i]), 0)
		e.keys.set(states[i].Descriptor.Partition, states[i].Counters)
	}
	return nil
}
