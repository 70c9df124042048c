package client

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Local describes a cluster from the reports of individual nodes. It is available even if the
// cluster has lost its majority, and may be stale.
type Local struct {
	Topology *kv.Topology     // the most recent topology that any node has
	Nodes    []*kv.NodeStatus // each responding node's report of its own state
}

const (
	// nodeQueryTimeout is how long to wait for a node's report.
	nodeQueryTimeout = time.Second
	// nodeQueryRoundTrips is added to it, for a new connection with TLS and the query.
	nodeQueryRoundTrips = 7
	// unreachedTimeout is the shorter wait for a node that no other node can reach.
	unreachedTimeout = nodeQueryTimeout / 4
	// outsiderLag is added to the age of a partition map from a node outside the core, so that maps
	// from the core's replicas are preferred. Those also contain the changes made since they were
	// last confirmed.
	outsiderLag = 3 * time.Second
)

// Local queries every node for its local view of the cluster. It fails if no node that has a
// partition map responds.
func (a *Admin) Local(ctx context.Context) (*Local, error) { return a.local(ctx, &kv.NodeQuery{}) }

// Slow is like Local, but each node reports its most recent slow requests instead of its replicas.
// It fails with ErrDenied if the nodes deny access to them.
func (a *Admin) Slow(ctx context.Context) (*Local, error) {
	return a.local(ctx, &kv.NodeQuery{Slow: true})
}

// HotKeys is like Local, but each node reports the keys that received the most requests in the last 15
// to 20 seconds, among those that the user may read. kv.HottestKeys combines the reports.
func (a *Admin) HotKeys(ctx context.Context) (*Local, error) {
	return a.local(ctx, &kv.NodeQuery{Hot: true})
}

func (a *Admin) local(ctx context.Context, q *kv.NodeQuery) (*Local, error) {
	answers := a.askNodes(ctx, q, false)
	if a.client.router.Forwarded() &&
		slices.ContainsFunc(answers, func(n nodeAnswer) bool { return n.topology == nil }) {
		answers = a.askNodes(ctx, q, false) // opening the tunnels may have used up the time
	}
	x := newOutage(answers)
	denied := slices.IndexFunc(answers, func(n nodeAnswer) bool { return n.denied != nil })
	switch {
	case denied >= 0 && (x.Topology == nil || (q.Slow || q.Clients) && len(x.Nodes) == 0):
		return nil, typed(answers[denied].denied)
	case x.Topology == nil:
		return nil, typed(kv.Errorf(kv.Unavailable, "no node with a map of the cluster responded"))
	}
	return x.Local, nil
}

// nodeAnswer holds the responses of the node at one address. Any part may be missing.
type nodeAnswer struct {
	id       kv.NodeID // from the client's map; 0 if the address is only a seed
	node     *kv.NodeStatus
	topology *kv.Topology
	last     *kv.Status
	denied   *kv.Error // set if node is missing because access was denied
}

// mapAge returns the age of the node's partition map, plus outsiderLag if the node is outside the
// core. The map with the lowest age is used.
func (n *nodeAnswer) mapAge() time.Duration {
	switch t := n.topology; {
	// For a stale map, 0 means that the age is unknown, so any other map is preferred.
	case t == nil || t.Stale && t.Age == 0:
		return math.MaxInt64
	case n.node != nil && !n.node.Info.Core:
		return t.Age + outsiderLag
	}
	return n.topology.Age
}

// survey queries all nodes once, including their last known cluster status if status is set. It
// returns nil if no node has a map.
func (a *Admin) survey(ctx context.Context, q *kv.NodeQuery, status bool) *outage {
	if x := newOutage(a.askNodes(ctx, q, status)); x.Topology != nil {
		return x
	}
	return nil
}

// askNodes queries all nodes in parallel. It waits only briefly for nodes that no other node can
// reach.
func (a *Admin) askNodes(ctx context.Context, q *kv.NodeQuery, status bool) []nodeAnswer {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, nodeQueryTimeout+nodeQueryRoundTrips*a.client.router.Distance())
	defer cancel()
	ids := map[string]kv.NodeID{}
	for _, n := range a.client.router.Nodes() {
		if !n.Replaced {
			ids[n.Address] = n.ID
		}
	}
	addresses := a.client.router.Addresses()
	answers := make(chan nodeAnswer, len(addresses))
	var pending []kv.NodeID
	for _, address := range addresses {
		pending = append(pending, ids[address])
		asking.Go(func() { answers <- a.askNode(ctx, ids[address], address, q, status) })
	}
	var all []nodeAnswer
	for grace := time.After(unreachedTimeout); len(pending) > 0; {
		select {
		case n := <-answers:
			i := slices.Index(pending, n.id)
			all, pending = append(all, n), slices.Delete(pending, i, i+1)
		case <-grace:
			grace = nil
		}
		if grace == nil && !q.Slow && !q.Hot { // those reports do not list reachable peers
			x := newOutage(all)
			if x.Topology != nil && len(x.Nodes) > 0 &&
				!slices.ContainsFunc(pending, func(n kv.NodeID) bool { return x.reached[n] }) {
				break
			}
		}
	}
	return all
}

// askNode queries one node for its own state, its map and, if status is set, its last known cluster
// status.
func (a *Admin) askNode(ctx context.Context, id kv.NodeID, address string, q *kv.NodeQuery, status bool) nodeAnswer {
	r := a.client.router
	ask := func(q *kv.AdminRequest) kv.AdminResponse {
		if p, err := r.AskNode(ctx, address, q); err == nil {
			return *p
		}
		return kv.AdminResponse{}
	}
	n := nodeAnswer{id: id}
	var asking sync.WaitGroup
	asking.Go(func() {
		if p, err := r.AskNode(ctx, address, &kv.AdminRequest{NodeStatus: q}); err == nil {
			n.node = p.Node
		} else if err.Kind == kv.Denied {
			n.denied = err
		}
	})
	if status {
		asking.Go(func() { n.last = ask(&kv.AdminRequest{Status: &kv.StatusQuery{Local: true}}).Status })
	}
	n.topology = ask(&kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}}).Topology
	asking.Wait()
	return n
}
