package router

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// distances holds what a router knows about the round trips that its requests take (rule L120).
type distances struct {
	within atomic.Int64           // the longest round trip between nodes, from the latest map
	source atomic.Pointer[string] // the first address that responded, which is probably the nearest
}

// Distance returns the time to add to a timeout for each round trip, whether from the router to a node
// or between two nodes. It is 0 if the router and the whole cluster are in one region.
func (r *Router) Distance() time.Duration {
	nearest, farthest := kv.RoundTripMax, time.Duration(0)
	for _, rt := range r.routes.Range {
		if trip := time.Duration(rt.(*route).quickest.Load()); trip > 0 {
			nearest, farthest = min(nearest, trip), max(farthest, trip)
		}
	}
	// A route may have seen only one exchange, while its node was paused. The way through the nearest
	// node bounds that figure.
	within := time.Duration(r.distances.within.Load())
	longest := max(within, min(farthest, nearest+within))
	if longest < kv.RoundTripDistant {
		return 0
	}
	return min(longest, kv.RoundTripSupported)
}

// noteExchange records a request and its response on an open connection. The quickest of them bounds
// the round trip, including any proxy, which the kernel's figure leaves out.
func (rt *route) noteExchange(took time.Duration) {
	if old := rt.quickest.Load(); old == 0 || int64(took) < old {
		rt.quickest.Store(max(int64(took), 1)) // the next exchange makes up for a lost update
	}
	rt.router.distances.source.CompareAndSwap(nil, &rt.address)
}

type localMapKey struct{}

// PreferLocalMap returns a context with which Connect accepts the map of the nearest node, instead of
// waiting for the core's leader. Requests detect an outdated map, and then refresh it.
func PreferLocalMap(ctx context.Context) context.Context {
	return context.WithValue(ctx, localMapKey{}, true)
}

// RecordedTime returns the state of cluster time from the nearest replica of the core, which needs
// no leader. It returns nil if no node responds with it. The router also learns the map of the
// keyspace from that replica, so that a stale read need not ask the leader for it.
func (r *Router) RecordedTime(ctx context.Context, keyspace string) *kv.ClusterTime {
	if source := r.distances.source.Load(); source != nil {
		if t := r.recordedTimeAt(ctx, []string{*source}, keyspace); t != nil {
			return t
		}
	}
	var voters []string
	for _, n := range r.Nodes() {
		if n.Core && !n.Replaced {
			voters = append(voters, n.Address)
		}
	}
	return r.recordedTimeAt(ctx, voters, keyspace)
}

// recordedTimeAt asks nodes in parallel, and returns the first record of cluster time.
func (r *Router) recordedTimeAt(ctx context.Context, addresses []string, keyspace string) *kv.ClusterTime {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.mu.Lock()
	q := r.session.Map.Ask(keyspace)
	r.mu.Unlock()
	q.Local = true
	q.Time = true
	var first atomic.Pointer[kv.Topology]
	var asking sync.WaitGroup
	for _, address := range addresses {
		asking.Go(func() {
			a, err := r.AskNode(ctx, address, &kv.AdminRequest{Topology: &q.TopologyQuery})
			if err == nil && a.Topology != nil && a.Topology.Time != nil {
				first.CompareAndSwap(nil, a.Topology)
				cancel()
			}
		})
	}
	asking.Wait()
	t := first.Load()
	if t == nil {
		return nil
	}
	r.learnIfNewer(q, t)
	return t.Time
}

// learnIfNewer applies a node's own map of a keyspace that the router does not know, or that has been
// created again. Otherwise that map is probably older than the router's.
func (r *Router) learnIfNewer(q routing.Question, t *kv.Topology) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, _ := r.session.Map.Keyspace(q.Keyspace)
	if slices.ContainsFunc(t.Keyspaces, func(k kv.Keyspace) bool { return k.Name == q.Keyspace && k.ID > known.ID }) {
		r.session.LearnAnswer(q, t)
	}
}
