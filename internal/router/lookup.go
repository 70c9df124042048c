package router

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Present estimates the current oracle time by adding the locally elapsed time to the newest
// observed timestamp. The estimate may lag, but is rarely ahead. It returns 0 if no timestamp has
// been observed.
func (r *Router) Present() kv.Timestamp {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.observed() == 0 {
		return 0
	}
	return r.present(time.Now())
}

// Lookup returns the partition of a key and its leader from the cached map. Unknown values are 0.
func (r *Router) Lookup(key kv.Key) (kv.PartitionID, kv.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, ok := r.session.Map.Find(key, false)
	if !ok {
		return 0, 0
	}
	return p.Descriptor.Partition, p.Leader
}

// Beside returns the start key of a partition in s, preferring one with the same leader as the
// partition of key (see routing.Map.Beside).
func (r *Router) Beside(key kv.Key, s kv.Span, choice uint64) kv.Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session.Map.Beside(key, s, choice)
}

// KeyspaceOf returns the keyspace of a partition without blocking. If the map lacks the partition,
// it returns 0 and starts a refresh.
func (r *Router) KeyspaceOf(p kv.PartitionID) kv.KeyspaceID { return r.descriptorOf(p).Keyspace }

// StartOf is like KeyspaceOf, but returns the first key of the partition, or nil.
func (r *Router) StartOf(p kv.PartitionID) kv.Key { return r.descriptorOf(p).Span.Start }

func (r *Router) descriptorOf(p kv.PartitionID) (d kv.Descriptor) {
	r.mu.Lock()
	if location, ok := r.session.Map.Partition(p); ok {
		d = *location.Descriptor
	}
	r.mu.Unlock()
	if d.Keyspace == 0 {
		r.refresher.start(refreshKey{keyspace: ""})
	}
	return d
}

// Keyspaces returns the cached keyspaces by name. The result never changes, and must not be modified.
func (r *Router) Keyspaces() map[string]kv.Keyspace {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session.Map.Keyspaces()
}
