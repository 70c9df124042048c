package mvcc

import (
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// retained has in memory what each read must know of a replica: to read it from the store would cost a fifth of a short scan.
//
// Invariant: an entry is set before the replica state with the same content can be seen, and removed before
// the replica's data are deleted. So a Reader that is opened before the entry is read sees all
// that the entry promises.
type retained struct {
	mu          sync.RWMutex
	byPartition map[kv.PartitionID]Retained
}

// Retained is what a store keeps of a replica.
type Retained struct {
	Replica kv.ReplicaID
	GC      kv.Timestamp // the GC threshold: versions that were overwritten before it may be gone (rule D6)
	// Descriptor is read only. It is set before the state that has it is committed: a Reader may see one that is newer
	// than its state. That is harmless as long as spans only shrink.
	Descriptor *kv.Descriptor
}

// set takes over a state that is about to be written.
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

// Replica is what is retained of the replica of a partition, false if there is none. It is that of the
// Reader's state, or of a newer one: its GC threshold may refuse a little more, never less.
func (r *Reader) Replica(p kv.PartitionID) (Retained, bool) { return r.e.retained.get(p) }

// Replica is what is retained of the replica of a partition now, false if there is none.
func (e *Engine) Replica(p kv.PartitionID) (Retained, bool) { return e.retained.get(p) }

// GCThreshold is the GC threshold of a partition's replica, false if there is no replica.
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

// loadRetained fills the table when the store is opened.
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
