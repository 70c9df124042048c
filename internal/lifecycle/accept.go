package lifecycle

import (
	"slices"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// ServeForm makes this node a founding member, or responds with the reason for refusing.
func (p *Process) ServeForm(t Task, req *peerpb.FormRequest) *peerpb.FormReply {
	err := p.accept(t, req)
	reply := &peerpb.FormReply{From: p.introduce(nil)}
	if err != nil {
		reply.Refused = kv.AsError(err).Message
		p.founder.refusal = "; this node has refused a list of founders: " + reply.Refused
	}
	return reply
}

func (p *Process) accept(t Task, req *peerpb.FormRequest) error {
	founders := make([]kv.NodeInfo, 0, len(req.GetFounders()))
	for _, n := range req.GetFounders() {
		founders = append(founders, kv.NodeInfo{
			ID: kv.NodeID(n.GetNodeId()), Address: n.GetAddress(), Locality: n.GetLocality(), Nonce: n.GetNonce(),
			Core: len(founders) < coreVoters(len(req.GetFounders())),
		})
	}
	agreed, wanted := p.checkFounders(founders), p.wantedCluster()
	var refused error
	err := t.UpdateStore(func(s *Store) {
		switch {
		case s.IsMember() && s.Cluster == req.GetClusterId(): // repeated request
		case s.Cluster != 0 && s.Cluster != req.GetClusterId():
			refused = kv.Errorf(kv.Denied, "the node at %s belongs to cluster %s or is founding it; start all nodes with the same --join and empty data directories", p.Address, kv.DescribeCluster(s.Cluster))
		case wanted != 0 && wanted != req.GetClusterId():
			refused = kv.Errorf(kv.Denied, "the node at %s has --cluster-id %d, so it founds no cluster; give all nodes the same --cluster-id", p.Address, wanted)
		// The list counts on a store that this node no longer has.
		case !hasNonce(founders, s.Nonce):
			refused = kv.Errorf(kv.Denied, "the data directory of the node at %s was wiped after the cluster began to form; wipe the data directories of all nodes", p.Address)
		case req.GetVersion() > kv.VersionNewest:
			refused = kv.Errorf(kv.Denied, "the cluster is being founded at version %d, but the kvd at %s supports versions up to %d; upgrade kvd on that node", req.GetVersion(), p.Address, kv.VersionNewest)
		case req.GetVersion() < kv.VersionFloor:
			refused = BelowFloor("one of the founders")
		case agreed != nil:
			refused = agreed
		default:
			becomeFounder(s, req.GetClusterId(), founders)
			s.Versions = s.Join(node.Versions{Reached: kv.Version(req.GetVersion())})
		}
	})
	if err != nil {
		return err
	}
	return refused
}

// checkFounders returns an error unless the founders are exactly the nodes in this node's --join
// list, or a majority of them after a restore.
func (p *Process) checkFounders(founders []kv.NodeInfo) error {
	if p.Founding != nil && !p.founder.agreed {
		return kv.Errorf(kv.Unavailable, "the node at %s has not agreed to the data that the founders bring", p.Address)
	}
	// A founder that has accepted a list sends it back to node 1. After a restore, node 1 must still count
	// the others. Otherwise two overlapping majorities could both serve (rule O11).
	restored := p.founder.majority
	if restored && len(founders) > 0 && founders[0].Address == p.Address {
		return kv.Errorf(kv.Unavailable, "the node at %s is founding the restored cluster, and waits until the other founders have accepted", p.Address)
	}
	matched := map[uint64]bool{}
	for at, address := range p.Join {
		var c contact
		if p.founder.heard != nil {
			c = p.founder.heard[at]
		}
		if c.shared() { // the founding node may have reached only one of these nodes
			for _, n := range founders {
				if c.has(n.Nonce) {
					matched[n.Nonce] = true
				}
			}
			continue
		}
		answered := len(c.found) > 0
		i := slices.IndexFunc(founders, func(n kv.NodeInfo) bool { return c.has(n.Nonce) || n.Address == address })
		// A restored majority may found the cluster without the node at this address.
		if i < 0 && restored && len(founders) > len(p.Join)/2 {
			continue
		}
		if i < 0 {
			if !answered {
				return kv.Errorf(kv.Unavailable, "the node at %s has not received a response from %s yet",
					p.Address, address)
			}
			return kv.Errorf(kv.Denied, "the node at %s lists %s in --join, which is not among the founders; start all nodes with the same --join", p.Address, address)
		}
		matched[founders[i].Nonce] = true
	}
	// The loop has checked that the list covers --join. It must not have any other node either.
	if len(matched) != len(founders) {
		return kv.Errorf(kv.Denied, "the node at %s lists %d nodes in --join, but there are %d founders; start all nodes with the same --join", p.Address, len(matched), len(founders))
	}
	return nil
}
