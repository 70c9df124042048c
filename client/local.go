package client

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Local is what can be told of a cluster that has no majority: it comes from single nodes, and may be old.
type Local struct {
	Topology *kv.Topology     // as one of the nodes has it
	Nodes    []*kv.NodeStatus // of those that answer, each of itself
}

// localPatience is how long a node may take to tell of itself.
const localPatience = time.Second

// Local asks every node for what it knows by itself. It fails if no node that has the map answers.
func (a *Admin) Local(ctx context.Context) (*Local, error) { return a.local(ctx, &kv.NodeQuery{}) }

// Slow is Local with the newest slow requests of each node in place of its replicas.
func (a *Admin) Slow(ctx context.Context) (*Local, error) {
	return a.local(ctx, &kv.NodeQuery{Slow: true})
}

func (a *Admin) local(ctx context.Context, q *kv.NodeQuery) (*Local, error) {
	ctx, cancel := context.WithTimeout(ctx, localPatience)
	defer cancel()
	nodes := a.client.router.Nodes()
	answers := make([]Local, len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		if n.Replaced {
			continue
		}
		asking.Go(func() {
			if p, err := a.ask(ctx, n.Address, &kv.AdminRequest{NodeStatus: q}); err == nil {
				answers[i].Nodes = []*kv.NodeStatus{p.Node}
			}
		})
		asking.Go(func() {
			if p, err := a.ask(ctx, n.Address, &kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}}); err == nil {
				answers[i].Topology = p.Topology
			}
		})
	}
	asking.Wait()
	all := &Local{}
	for _, x := range answers {
		all.Nodes = append(all.Nodes, x.Nodes...)
		if x.Topology != nil {
			all.Topology = x.Topology
		}
	}
	if all.Topology == nil {
		return nil, typed(kv.Errorf(kv.Unavailable, "no node that has a map of the cluster answers"))
	}
	return all, nil
}
