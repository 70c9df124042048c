package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// joinTimeout limits a request to join, which must commit in the core.
const joinTimeout = 5 * time.Second

// founder is the state of a node's first start. The node repeatedly queries the identity of every node
// in --join:
//   - If one of them already belongs to a cluster, this node joins that cluster as a new node.
//   - If all have responded and all are empty, the node with the smallest address founds the
//     cluster. It picks a random cluster ID, numbers the nodes by address, chooses the newest
//     version that all support, and persists these decisions. It then notifies the other founders,
//     and becomes a member only after all of them have acknowledged.
//   - The other founders wait for that notification, and accept it if the list of founders matches
//     their own --join list.
//
// The founding node's decisions survive a crash, so it eventually founds the same cluster. Every
// step is idempotent, because nodes are identified by the nonces of their stores.
type founder struct {
	heard  map[string]uint64 // nonce of the latest responder, by --join address; nil before the first round
	agreed bool              // the Founding has accepted the current offers of all founders

	// majority is set while enough nodes to found a cluster offer the same snapshot.
	majority      bool
	majoritySince time.Duration

	warned throttle // for TLS mismatches
}

// becomeMember blocks until the store belongs to a cluster, an error occurs, or the task is stopped.
func (p *Process) becomeMember(t Task) error {
	for !p.Machine.Store().IsMember() {
		if err := p.step(t); err != nil {
			return err
		}
		if p.Embedded && p.AssumeSelf && len(p.Machine.Store().Founders) == 1 && !t.Stopped() {
			continue // no step waits for another node
		}
		if !t.Sleep(retryEvery) {
			return kv.Errorf(kv.Canceled, "stopped before the cluster was formed")
		}
	}
	return nil
}

// step queries all nodes in --join and takes the next step that their responses allow.
func (p *Process) step(t Task) error {
	heard := p.helloJoin(t)
	if err := p.findDuplicate(t, heard); err != nil {
		return err
	}
	heard, tied := p.ignoreStrays(heard)
	if tied {
		p.waitFor("the nodes in --join belong to different clusters; waiting until most of those that respond belong to one")
		return nil
	}
	answers, missing := p.distinct(heard)
	s := p.Machine.Store()
	if s.IsMember() {
		return nil
	}
	if err := checkCompatible(s, answers); err != nil {
		return err
	}
	if s.Forming() && p.overtaken(s, answers) {
		return updateUnlessMember(t, func(s *Store) { s.Cluster, s.Founders = 0, nil })
	}
	if s.Forming() {
		return p.notifyFounders(t, s)
	}
	m := member(answers)
	if m != nil && m.GetState() != peerpb.StoreState_STORE_UNSPECIFIED {
		if agreed, err := p.agreeToJoin(t, answers, m); !agreed {
			return err
		}
		return p.joinThrough(t, m)
	}
	f := &p.founder
	p.noteMajority(answers)
	if len(missing) > 0 && !f.majority {
		f.agreed = false
	} else if err := p.agree(t, answers, false); err != nil {
		return err
	}
	if m != nil {
		p.waitFor("this node is a founder of a cluster that is being formed; waiting for the list of founders")
		return nil
	}
	if len(missing) > 0 && (!f.majority || p.Machine.Now()-f.majoritySince < absentWait) {
		p.waitFor("waiting for all nodes in --join to respond; missing: " + strings.Join(missing, ", "))
		return nil
	}
	return p.foundCluster(t, answers)
}

// checkCompatible returns an error unless a store can be in one cluster with the responders.
func checkCompatible(s *Store, answers []*introduction) error {
	for _, a := range answers {
		if a.GetSupportNanos() != int64(s.Support) {
			return kv.Errorf(kv.Denied, "the node at %s has a support duration of %s, but this node has %s; configure the same value on all nodes",
				a.GetAddress(), time.Duration(a.GetSupportNanos()), s.Support)
		}
		if v := a.GetProtocol(); v < kv.VersionOldest || v > kv.VersionNewest {
			return kv.Errorf(kv.Denied, "the node at %s belongs to a cluster at version %d, but this kvd supports versions %d to %d; run the same kvd version as that node", a.GetAddress(), v, kv.VersionOldest, kv.VersionNewest)
		}
	}
	return nil
}

// updateUnlessMember persists a step's decision. The node may have accepted a list of founders since
// the step read the store, and the sender of that list relies on the acceptance.
func updateUnlessMember(t Task, change func(*Store)) error {
	return t.UpdateStore(func(s *Store) {
		if !s.IsMember() {
			change(s)
		}
	})
}

// helloJoin calls Hello on all --join addresses. The result is that of helloAll.
func (p *Process) helloJoin(t Task) []*introduction {
	out := p.helloAll(t, p.Join, callTimeout)
	p.founder.heard = map[string]uint64{}
	for i, a := range p.Join {
		if out[i] != nil {
			p.founder.heard[a] = out[i].GetNonce()
		}
	}
	return out
}

// Awaited returns the addresses in Config.Join that did not respond to the latest query. It returns
// nil once this node belongs to a cluster.
func (p *Process) Awaited() (addresses []string) {
	if p.founder.heard == nil || p.Machine.Store().IsMember() {
		return nil
	}
	for _, a := range p.Join {
		if _, answered := p.founder.heard[a]; !answered {
			addresses = append(addresses, a)
		}
	}
	return addresses
}

// distinct returns one response per node, even if the node is listed under several --join
// addresses, and the addresses that did not respond.
func (p *Process) distinct(heard []*introduction) (answers []*introduction, missing []string) {
	seen := map[uint64]bool{}
	for i, a := range p.Join {
		switch in := heard[i]; {
		case in == nil:
			missing = append(missing, a)
		case !seen[in.GetNonce()]:
			seen[in.GetNonce()] = true
			answers = append(answers, in)
		}
	}
	return answers, missing
}

// member returns a responder that belongs to a cluster, or nil if there is none. It prefers a
// responder that lists this node as a founder.
func member(answers []*introduction) *introduction {
	var m *introduction
	for _, a := range answers {
		if a.GetClusterId() != 0 && (m == nil || a.GetState() == peerpb.StoreState_STORE_UNSPECIFIED) {
			m = a
		}
	}
	return m
}

// agree asks the Founding, if any, for permission to found or join a cluster with these nodes.
func (p *Process) agree(t Task, answers []*introduction, formed bool) error {
	if p.Founding == nil {
		return nil
	}
	var offers [][]byte
	for _, a := range answers {
		if !formed || a.GetClusterId() != 0 {
			offers = append(offers, a.GetOffer())
		}
	}
	err := p.Founding.Agree(t, offers, formed)
	p.founder.agreed = err == nil
	if err != nil && !formed && len(answers) > 1 {
		t.Sleep(3 * callTimeout) // keep responding, so that the other founders reach the same verdict
	}
	return err
}

// foundCluster persists a new cluster ID and the list of founders if this node has the smallest
// address. Otherwise it logs what the node is waiting for.
func (p *Process) foundCluster(t Task, answers []*introduction) error {
	slices.SortFunc(answers, func(a, b *introduction) int { return cmp.Compare(a.GetAddress(), b.GetAddress()) })
	s := p.Machine.Store()
	switch {
	case !slices.ContainsFunc(answers, func(a *introduction) bool { return a.GetNonce() == s.Nonce }):
		p.waitFor("the nodes in --join are empty and this node is not among them; waiting for them to form a cluster")
		return nil
	case answers[0].GetNonce() != s.Nonce:
		p.waitFor("all nodes have responded; waiting for the node at " + answers[0].GetAddress() + " to found the cluster")
		return nil
	}
	for i := 1; i < len(answers); i++ {
		if answers[i].GetAddress() == answers[i-1].GetAddress() {
			return kv.Errorf(kv.Invalid, "two nodes advertise the address %s; give each its own reachable --listen or --advertise address", answers[i].GetAddress())
		}
	}
	cluster, version := p.Machine.RandomID(), kv.Version(kv.VersionNewest)
	for _, a := range answers {
		version = min(version, kv.Version(a.GetSpeaks()))
	}
	return t.UpdateStore(func(s *Store) {
		if s.Cluster != 0 { // another founder's list has arrived since the responses
			return
		}
		s.Cluster, s.Versions = cluster, s.Join(node.Versions{Reached: version})
		for i, a := range answers {
			s.Founders = append(s.Founders, kv.NodeInfo{
				ID: kv.NodeID(i + 1), Address: a.GetAddress(), Locality: a.GetLocality(), Nonce: a.GetNonce(), Core: i < coreVoters(len(answers)),
			})
		}
	})
}

// coreVoters returns how many of n founders hold a replica of the core: an odd number, at most 5.
func coreVoters(n int) int {
	const coreVotersMax = 5
	n = min(n, coreVotersMax)
	return n - (n+1)%2
}

// notifyFounders sends the list of founders to every other founder, and makes this node a member
// once all have accepted it.
func (p *Process) notifyFounders(t Task, s *Store) error {
	for _, n := range s.Founders {
		if n.Nonce == s.Nonce {
			continue
		}
		if err := p.sendFounders(t, s, n.Address); err != nil {
			p.waitFor(fmt.Sprintf("founding the cluster: the node at %s has not accepted yet: %v", n.Address, err))
			return nil
		}
	}
	return t.UpdateStore(func(s *Store) { becomeFounder(s, s.Cluster, s.Founders) })
}

// sendFounders sends the list of founders to the node at an address.
func (p *Process) sendFounders(t Task, s *Store, address string) error {
	req := &peerpb.FormRequest{ClusterId: s.Cluster, Version: uint32(s.Reached)}
	for _, n := range s.Founders {
		req.Founders = append(req.Founders, &peerpb.Founder{NodeId: uint64(n.ID), Address: n.Address, Nonce: n.Nonce, Locality: n.Locality})
	}
	reply, err := t.Form(Call{Address: address, Timeout: callTimeout}, req)
	if err == nil && reply.GetRefused() != "" {
		return kv.Errorf(kv.Denied, "%s", reply.GetRefused())
	}
	return err
}

// becomeFounder makes s a member of the cluster, as the founder whose nonce matches its own.
func becomeFounder(s *Store, cluster uint64, founders []kv.NodeInfo) {
	for _, n := range founders {
		if n.Nonce == s.Nonce {
			s.Cluster, s.Node, s.Founders, s.Peers = cluster, n.ID, founders, founders
		}
	}
}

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
		s.Cluster, s.Node, s.Peers = a.ClusterID, a.Node, a.Nodes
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
	a, err := t.Admin(Call{Address: through, Timeout: joinTimeout}, &kv.AdminRequest{Join: join})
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
