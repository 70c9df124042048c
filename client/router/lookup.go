package router

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Present is the oracle's time now, as far as this process knows: it adds its own clock to the newest timestamp observed, so it may be
// behind, and hardly ever ahead. 0: none was observed yet.
func (r *Router) Present() kv.Timestamp {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.session.Observed() == 0 {
		return 0
	}
	return r.present(time.Now())
}

// Lookup is the partition of a key and the node that leads it, as the map has them now; 0 = not known.
func (r *Router) Lookup(key kv.Key) (kv.PartitionID, kv.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, ok := r.session.Map.Find(key, false)
	if !ok {
		return 0, 0
	}
	return p.Descriptor.Partition, p.Leader
}

// Beside is where a partition of a span begins that is led where that of a key is, if there is one (session.Map.Beside).
func (r *Router) Beside(key kv.Key, s kv.Span, choice uint64) kv.Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session.Map.Beside(key, s, choice)
}

// KeyspaceOf is the keyspace of a partition. It does not wait: if the map lacks the partition, it is 0, and the map is asked for.
func (r *Router) KeyspaceOf(p kv.PartitionID) (id kv.KeyspaceID) {
	r.mu.Lock()
	if location, ok := r.session.Map.Partition(p); ok {
		id = location.Descriptor.Keyspace
	}
	r.mu.Unlock()
	if id == 0 {
		r.startRefresh("")
	}
	return id
}

// KnowsAnchor reports whether the map confirms an attempt: its partition has the anchor's key, and has reached its term. It does not
// wait: if not, the map is asked for.
func (r *Router) KnowsAnchor(a *kv.Attempt) bool {
	r.mu.Lock()
	p, ok := r.session.Map.Find(a.Anchor, false)
	if ok && p.Descriptor.Partition == a.Partition && p.Term >= a.Term {
		r.mu.Unlock()
		return true
	}
	keyspace := r.session.Map.KeyspaceName(a.Anchor)
	r.mu.Unlock()
	r.startRefresh(keyspace)
	return false
}
