package mvcc

import (
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// retained caches the replica metadata that every read needs. Reading it from Pebble would cost a
// fifth as much as a short scan.
//
// Invariant: an entry is set before the corresponding replica state becomes visible, and removed
// before the replica's data is deleted. A Reader that was opened before the entry is looked up
// therefore contains all versions that the entry describes as retained.
type retained struct {
	mu          sync.RWMutex
	byPartition map[kv.PartitionID]Retained
}

// Retained is the in-memory metadata of a replica, which describes the keys and versions that the
// store retains for it.
type Retained struct {
	Replica kv.ReplicaID
	GC      kv.Timestamp // GC threshold; versions overwritten before it may be deleted (rule D6)
	// Descriptor must not be modified. It is set before the corresponding state is committed, so it
	// may be newer than a Reader's view. This is safe as long as spans only shrink.
	Descriptor *kv.Descriptor
}

// set updates the cache from a replica state that is about to be written.
func (t *retained) set(p kv.PartitionID, s *ReplicaState) {
	desc := s.Descriptor
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byPartition[p] = Retained{Replica: s.Replica, GC: max(t.byPartition[p].GC, s.GC), Descriptor: &desc}
}

func (t *retained) remove(p kv.PartitionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byPartition, p)
}

// Replica returns the metadata of partition p's replica, or false if there is no replica. The
// metadata may be newer than the Reader's view, so its GC threshold may reject more reads than
// necessary, but never fewer.
func (r *Reader) Replica(p kv.PartitionID) (Retained, bool) { return r.e.retained.get(p) }

// Replica returns the current metadata of partition p's replica, or false if there is no replica.
func (e *Engine) Replica(p kv.PartitionID) (Retained, bool) { return e.retained.get(p) }

// GCThreshold returns the GC threshold of partition p's replica, or false if there is no replica.
func (r *Reader) GCThreshold(p kv.PartitionID) (kv.Timestamp, bool) {
	x, ok := r.Replica(p)
	return x.GC, ok
}

func (t *retained) get(p kv.PartitionID) (Retained, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	x, ok := t.byPartition[p]
	return x, ok
}

// loadRetained populates the cache when the store is opened.
func (e *Engine) loadRetained() error {
	states, err := e.Replicas()
	if err != nil {
		return err
	}
	for i := range states {
		e.retained.set(states[i].Descriptor.Partition, &states[i])
	}
	return nil
}
