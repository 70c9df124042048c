package lifecycle

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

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
	heard  []contact     // the latest responses at the --join addresses; nil before the first round
	took   time.Duration // the duration of that round
	agreed bool          // the Founding has accepted the current offers of all founders

	// majority is set while enough nodes to found a cluster offer the same snapshot.
	majority      bool
	majoritySince time.Duration
	listedAt      time.Duration // when this process persisted its list of founders; 0 if an earlier one did

	refusal string   // why this node has refused the latest list of founders, as the end of a message
	warned  throttle // for TLS mismatches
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
	all := p.contactJoin(t)
	if err := p.findDuplicate(t, responses(all)); err != nil {
		return err
	}
	heard, tied := p.ignoreStrays(all)
	if tied && p.breaksTie(distinct(all)) {
		heard = all
	} else if tied {
		p.waitFor("the nodes in --join belong to different clusters; waiting until most of those that respond belong to one, unless --cluster-id names it: " + describeClusters(distinct(all)))
		return nil
	}
	answers := distinct(heard)
	s := p.Machine.Store()
	if s.IsMember() {
		return nil
	}
	if err := checkCompatible(s, answers); err != nil {
		return err
	}
	// Giving up the list makes the store empty again, so that a later step can join the other
	// cluster.
	if s.Forming() && p.overtaken(s, distinct(all)) {
		return updateUnlessMember(t, func(s *Store) {
			s.Cluster = 0
			s.Founders = nil
		})
	}
	if s.Forming() {
		return p.notifyFounders(t, s, p.majoritySuffices(distinct(all)))
	}
	m := member(answers)
	switch {
	case m != nil && m.GetState() != peerpb.StoreState_STORE_UNSPECIFIED:
		if agreed, err := p.agreeToJoin(t, answers, m); !agreed {
			return err
		}
		return p.joinThrough(t, m)
	case m == nil && p.wantedCluster() != 0:
		return p.awaitWanted(all)
	}
	return p.prepareFounding(t, heard, m)
}

// prepareFounding is the step of an empty node that has found no cluster to join. m, if not nil, is a
// member that lists this node as a founder.
func (p *Process) prepareFounding(t Task, heard []contact, m *introduction) error {
	f := &p.founder
	missing, why := silence(heard)
	founders, waits := p.listedFounders(heard)
	p.noteMajority(founders)
	if waits != "" || missing != "" && !f.majority {
		f.agreed = false
	} else if err := p.agree(t, founders, false); err != nil {
		return err
	}
	switch {
	case m != nil:
		p.waitFor("this node is a founder of a cluster that is being formed; waiting for the list of founders from the node at " + m.GetAddress() + f.refusal)
	case missing != "" && (!f.majority || p.Machine.Now()-f.majoritySince < absentWait):
		p.waitBecause("waiting for all nodes in --join to respond; missing: "+missing, why)
	case waits != "":
		p.waitFor(waits)
	default:
		return p.foundCluster(t, founders)
	}
	return nil
}

// overtaken reports whether this node can never finish founding its cluster, because other clusters have
// taken too many founders. Unless the nodes were restored, no founder may have accepted the list.
func (p *Process) overtaken(s *Store, answers []*introduction) bool {
	taken, empty := 0, 0
	for _, a := range answers {
		switch {
		case !hasNonce(s.Founders, a.GetNonce()):
		case a.GetClusterId() == 0:
			empty++
		case a.GetClusterId() != s.Cluster:
			taken++
		}
	}
	// A restored cluster needs only a majority of --join, so it is lost once the founders that are
	// not taken are too few. Any other needs all founders. Its list may be dropped only if every
	// one of them has responded and none has accepted it, because such a founder is a member for
	// good.
	if p.restored(answers) > 0 {
		return taken > 0 && len(s.Founders)-taken <= len(p.Join)/2
	}
	return taken > 0 && taken+empty == len(s.Founders)
}

// checkCompatible returns an error unless a store can be in one cluster with the responders.
func checkCompatible(s *Store, answers []*introduction) error {
	for _, a := range answers {
		if a.GetSupportNanos() != int64(s.Support) {
			return kv.Errorf(kv.Denied, "the node at %s has a support duration of %s, but this node has %s; configure the same value on all nodes",
				a.GetAddress(), time.Duration(a.GetSupportNanos()), s.Support)
		}
		if a.GetSpeaks() < kv.VersionFloor {
			return BelowFloor("the node at " + a.GetAddress())
		}
		// A member of 0.6.0 offers the floor even while an older one keeps its cluster below it.
		// Joining would register a node that cannot run there.
		if a.GetClusterId() != 0 && a.GetProtocol() < kv.VersionFloor {
			return BelowFloor("a node in the cluster of " + a.GetAddress())
		}
		if v := a.GetProtocol(); v > kv.VersionNewest {
			return kv.Errorf(kv.Denied, "the node at %s belongs to a cluster at version %d, but this kvd supports versions %d to %d; run the same kvd version as that node", a.GetAddress(), v, kv.VersionFloor, kv.VersionNewest)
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

// contactJoin calls Hello on all --join addresses, and records the responses. The timeout doubles after a
// round that has reached it, so that slow nodes can found a cluster too.
func (p *Process) contactJoin(t Task) []contact {
	f, begun, timeout := &p.founder, p.Machine.Now(), callTimeout
	if f.took >= callTimeout {
		timeout = 2 * callTimeout
	}
	heard := p.contactAll(t, p.Join, timeout)
	f.heard = heard
	f.took = p.Machine.Now() - begun
	return heard
}

// Awaited returns the addresses in Config.Join that did not respond to the latest query. It returns
// nil once this node belongs to a cluster.
func (p *Process) Awaited() (addresses []string) {
	if p.Machine.Store().IsMember() {
		return nil
	}
	for _, c := range p.founder.heard {
		if len(c.found) == 0 {
			addresses = append(addresses, c.address)
		}
	}
	return addresses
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
		t.Sleep(3*callTimeout + 2*p.founder.took) // keep responding, so that the other founders reach the same verdict
	}
	return err
}

// foundCluster persists a new cluster ID and the list of founders if this node has the smallest
// address. Otherwise it logs what the node is waiting for.
func (p *Process) foundCluster(t Task, answers []*introduction) error {
	slices.SortFunc(answers, byAddress)
	s := p.Machine.Store()
	for i := 1; i < len(answers); i++ {
		if answers[i].GetAddress() == answers[i-1].GetAddress() {
			return kv.Errorf(kv.Invalid, "two nodes advertise the address %s; give each its own reachable --listen or --advertise address", answers[i].GetAddress())
		}
	}
	switch {
	case !slices.ContainsFunc(answers, func(a *introduction) bool { return a.GetNonce() == s.Nonce }):
		p.waitFor("the nodes in --join are empty and this node is not among them; waiting for them to form a cluster: " + describeClusters(answers))
		return nil
	case answers[0].GetNonce() != s.Nonce:
		p.waitFor("all nodes have responded; waiting for the node at " + answers[0].GetAddress() +
			" to found the cluster" + p.founder.refusal)
		return nil
	}
	p.founder.listedAt = p.Machine.Now()
	cluster, version := p.Machine.RandomID(), kv.Version(kv.VersionNewest)
	for _, a := range answers {
		version = min(version, kv.Version(a.GetSpeaks()))
	}
	return t.UpdateStore(func(s *Store) {
		if s.Cluster != 0 { // another founder's list has arrived since the responses
			return
		}
		s.Cluster = cluster
		s.Versions = s.Join(node.Versions{Reached: version})
		for i, a := range answers {
			s.Founders = append(s.Founders, kv.NodeInfo{
				ID: kv.NodeID(i + 1), Address: a.GetAddress(), Locality: a.GetLocality(),
				Nonce: a.GetNonce(), Core: i < coreVoters(len(answers)),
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
// once all have accepted it. If byMajority is set, a majority of the nodes in --join is enough.
func (p *Process) notifyFounders(t Task, s *Store, byMajority bool) error {
	accepted := 1
	for _, n := range s.Founders {
		if n.Nonce == s.Nonce {
			continue
		}
		err := p.sendFounders(t, s, n.Address)
		if err == nil {
			accepted++
			continue
		}
		p.waitFor(fmt.Sprintf("founding the cluster: the node at %s has not accepted yet: %v", n.Address, err))
		if !byMajority {
			return nil
		}
	}
	// The majority is one of --join, not of the list. Each node accepts only one list, so two lists
	// cannot both reach it (rule O11).
	if accepted < len(s.Founders) && accepted <= len(p.Join)/2 {
		return nil
	}
	return t.UpdateStore(func(s *Store) { becomeFounder(s, s.Cluster, s.Founders) })
}

// sendFounders sends the list of founders to the node at an address.
func (p *Process) sendFounders(t Task, s *Store, address string) error {
	req := &peerpb.FormRequest{ClusterId: s.Cluster, Version: uint32(s.Version())}
	for _, n := range s.Founders {
		req.Founders = append(req.Founders,
			&peerpb.Founder{NodeId: uint64(n.ID), Address: n.Address, Nonce: n.Nonce, Locality: n.Locality})
	}
	reply, err := t.Form(Call{Address: address, Timeout: 2 * callTimeout}, req)
	if err == nil && reply.GetRefused() != "" {
		return kv.Errorf(kv.Denied, "%s", reply.GetRefused())
	}
	return err
}

// becomeFounder makes s a member of the cluster, as the founder whose nonce matches its own.
func becomeFounder(s *Store, cluster uint64, founders []kv.NodeInfo) {
	for _, n := range founders {
		if n.Nonce == s.Nonce {
			s.Cluster = cluster
			s.Node = n.ID
			s.Founders = founders
			s.Peers = founders
		}
	}
}
