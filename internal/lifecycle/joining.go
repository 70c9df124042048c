package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// joinThrough asks an existing member to add this node to its cluster.
func (p *Process) joinThrough(t Task, member *introduction) error {
	address := member.GetAddress()
	a, err := p.register(t, address, member.GetClusterId())
	if err != nil {
		p.waitFor(fmt.Sprintf("failed to join the cluster through %s: %v", address, err))
		return nil
	}
	if a.Node == 0 || a.ClusterID == 0 {
		return kv.Errorf(kv.Internal, "the node at %s accepted this node without assigning it an ID; please report this bug", address)
	}
	return updateUnlessMember(t, func(s *Store) {
		s.Cluster = a.ClusterID
		s.Node = a.Node
		s.Peers = a.Nodes
		s.Versions = s.Join(node.Versions{Marked: kv.Version(member.GetProtocol())})
	})
}

// register sends this node's address to the cluster through a member. The cluster assigns a node ID
// if it does not know the node yet.
func (p *Process) register(t Task, through string, cluster uint64) (*kv.JoinAnswer, error) {
	if p.NoAdmin {
		return nil, kv.Errorf(kv.Unavailable, "this node cannot join a cluster because Options.Admin is not set")
	}
	join := p.joinRequest()
	join.Cluster = cluster
	a, err := t.Admin(Call{Address: through, Timeout: adminTimeout}, &kv.AdminRequest{Join: join})
	if err != nil {
		return nil, err
	}
	if a.Join == nil {
		return nil, kv.Errorf(kv.Internal, "the node at %s sent an unexpected response to a join request", through)
	}
	return a.Join, nil
}

func (p *Process) joinRequest() *kv.JoinCluster {
	s := p.Machine.Store()
	return &kv.JoinCluster{Address: p.Address, Locality: p.Locality, Nonce: s.Nonce, Cluster: s.Cluster, Node: s.Node}
}

// wantedCluster returns the only cluster that this node may join, or 0 if it may join or found any.
func (p *Process) wantedCluster() uint64 {
	if p.Machine.Store().Cluster != 0 {
		return 0
	}
	return p.ClusterID
}

// awaitWanted is the step of a node that has not found the cluster of --cluster-id (rule L131).
func (p *Process) awaitWanted(heard []contact) error {
	const remedy = "if this node has lost its volume, mount it; to found a new cluster, remove --cluster-id"
	wanted := kv.DescribeCluster(p.ClusterID)
	if p.AssumeSelf && len(p.Join) == 1 && p.Join[0] == p.Address {
		return kv.Errorf(kv.Denied, "the data directory %s is empty, and --cluster-id allows it only to join cluster %s, but --join lists no other node; %s", p.Data, wanted, remedy)
	}
	var facts []string
	if others := slices.DeleteFunc(distinct(heard), p.isSelf); len(others) > 0 {
		facts = append(facts, describeClusters(others))
	}
	if _, why := silence(heard); why != "" {
		facts = append(facts, why)
	}
	p.waitBecause(fmt.Sprintf("the data directory is empty; waiting for a node of cluster %s in --join, because --cluster-id forbids founding a cluster; %s", wanted, remedy),
		cmp.Or(strings.Join(facts, "; "), "--join leads only to this node"))
	return nil
}
