package core

import (
	"cmp"

	"github.com/kvd-db/kvd/kv"
)

// join registers a node. An unknown nonce at the address of a live node is more likely a
// misconfigured address than a wiped disk, so the request is refused until that node stops
// responding. Several nodes can be listed at one address while they exchange addresses.
func (ar *adminRequests) join(id RequestID, r *kv.JoinCluster) {
	if err := cmp.Or(checkJoin(r), ar.checkIdentity(r)); err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	var known, occupant kv.NodeInfo
	ar.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if n.Nonce == r.Nonce {
			known = n
		} else if n.Address == r.Address && n.Nonce != 0 && ar.nodes.liveness(n.ID) == kv.NodeLive {
			occupant = n
		}
		return true
	})
	switch {
	case r.Contradiction != "":
		w := ar.await(&pendingRequest{id: id, label: "alarm of " + r.Address})
		ar.proposeFor(w, &recordContradiction{Node: r.Node, Why: shorten(r.Contradiction, eventTextBytesMax)})
		return
	case known.ID != 0 && !known.Replaced && known.Address == r.Address && known.Locality == r.Locality:
		ar.env.sink.Reply(id, &kv.AdminResponse{Join: &kv.JoinAnswer{
			ClusterID: ar.state.cluster.ID,
			Node:      known.ID,
			Nodes:     ar.state.nodeList(),
		}}, nil)
		return
	case known.ID == 0 && occupant.ID != 0:
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.Unavailable,
			"node %d at address %s is live", occupant.ID, r.Address).
			WithRemedy("; if this is the same node with a new disk, try again in %v, otherwise use a different address", ar.env.opts.SuspectAfter))
		return
	}
	w := ar.await(&pendingRequest{id: id, label: "join of " + r.Address})
	ar.proposeFor(w, &join{Address: r.Address, Locality: r.Locality, Nonce: r.Nonce})
}

// checkIdentity refuses a node that belongs to another cluster, or that the registry has forgotten.
func (ar *adminRequests) checkIdentity(r *kv.JoinCluster) *kv.Error {
	s := ar.state
	switch n, ok := s.node(r.Node); {
	case r.Cluster != 0 && s.cluster != nil && r.Cluster != s.cluster.ID:
		return kv.Errorf(kv.Denied,
			"the node at %s expects cluster %s, but this is cluster %s; correct its --join",
			r.Address, kv.DescribeCluster(r.Cluster), kv.DescribeCluster(s.cluster.ID))
	case r.Node != 0 && s.cluster != nil && (!ok || n.Nonce != r.Nonce && n.Nonce != 0):
		return kv.Errorf(kv.Denied,
			"node %d is no longer in the cluster and cannot rejoin; start it with an empty data directory to join as a new node",
			r.Node)
	case r.Contradiction != "" && !ok:
		return kv.Errorf(kv.Invalid, "only a registered node can raise an alarm")
	}
	return nil
}

func checkJoin(r *kv.JoinCluster) *kv.Error {
	switch {
	case r.Address == "":
		return kv.Errorf(kv.Invalid, "a join request must include the address at which other nodes reach the node")
	case r.Nonce == 0:
		return kv.Errorf(kv.Invalid, "a join request must include the nonzero nonce of the node's store")
	case len(r.Address) > kv.AddressBytesMax:
		return kv.LimitError("the length of a node's address", kv.AddressBytesMax, int64(len(r.Address)),
			"use a shorter name")
	case len(r.Locality) > kv.LocalityBytesMax:
		return kv.LimitError("the length of a node's locality", kv.LocalityBytesMax, int64(len(r.Locality)),
			"use fewer or shorter tiers")
	}
	return nil
}
