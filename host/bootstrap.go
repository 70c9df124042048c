package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/host/internal/datadir"
	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/internal/dial"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// Timeouts and intervals for forming or joining a cluster.
const (
	peerCallTimeout   = time.Second
	retryEvery        = 150 * time.Millisecond
	bootstrapLogEvery = 5 * time.Second
	joinTimeout       = 5 * time.Second
)

// bootstrapper founds or joins a cluster at a node's first start. It repeatedly queries the
// identity of every node in --join:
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
type bootstrapper struct {
	dir       *datadir.Dir
	join      []string
	address   string
	locality  string
	dial      func(address string) (bootstrapConn, error)
	admin     AdminCall
	addresses *link.AddressBook
	log       hclog.Logger
	founding  Founding    // may be nil
	agreed    atomic.Bool // founding has accepted the current offers of all founders

	recoveredFrom uint64     // the directory's cluster before its last recovery, or 0
	versionMax    kv.Version // see Options.ClusterVersionMax

	// majority is the time since which enough nodes to found a cluster have offered the same
	// snapshot, or nil. See restoring.
	majority atomic.Pointer[time.Time]

	assumeSelf bool // see Network.AssumeSelf
	alone      bool // no step waits for another node, so none is followed by a pause

	mu     sync.Mutex
	heard  map[string]uint64 // nonce of the latest responder, by --join address
	said   time.Time
	warned time.Time // time of the last warning about a TLS mismatch
}

// introduction is the identity and state that a node reports in a Hello call.
type introduction = peerpb.Introduction

// bootstrapConn is a connection to another node for the Hello and Form calls.
type bootstrapConn interface {
	Hello(context.Context, *peerpb.HelloRequest) (*peerpb.HelloReply, error)
	Form(context.Context, *peerpb.FormRequest) (*peerpb.FormReply, error)
	Close() error
}

// run blocks until the store belongs to a cluster, an error occurs, or ctx is done.
func (b *bootstrapper) run(ctx context.Context) error {
	for {
		if s := b.dir.Current(); s.IsMember() {
			return nil
		}
		if err := b.step(ctx); err != nil {
			return err
		}
		if b.alone && len(b.dir.Current().Founders) == 1 {
			continue
		}
		select {
		case <-ctx.Done():
			return kv.Errorf(kv.Canceled, "stopped before the cluster was formed")
		case <-time.After(retryEvery):
		}
	}
}

// step queries all nodes in --join and takes the next step that their responses allow.
func (b *bootstrapper) step(ctx context.Context) error {
	heard := b.hello(ctx)
	if err := b.findDuplicate(ctx, heard); err != nil {
		return err
	}
	heard, tied := b.ignoreStrays(heard)
	if tied {
		b.logProgress("the nodes in --join belong to different clusters; waiting until most of those that respond belong to one")
		return nil
	}
	answers, missing := b.distinct(heard)
	s := b.dir.Current()
	if s.IsMember() {
		return nil
	}
	for _, a := range answers {
		if a.GetSupportNanos() != int64(s.Support) {
			return kv.Errorf(kv.Denied, "the node at %s has a support duration of %s, but this node has %s; configure the same value on all nodes",
				a.GetAddress(), time.Duration(a.GetSupportNanos()), s.Support)
		}
		if p := a.GetProtocol(); p < kv.VersionOldest || p > PeerProtocol {
			return kv.Errorf(kv.Denied, "the node at %s belongs to a cluster at version %d, but this kvd supports versions %d to %d; run the same kvd version as that node", a.GetAddress(), p, kv.VersionOldest, PeerProtocol)
		}
	}
	if s.Forming() && b.overtaken(s, answers) {
		return b.updateUnlessMember(func(s *Store) { s.Cluster, s.Founders = 0, nil })
	}
	if s.Forming() {
		return b.notifyFounders(ctx, s)
	}
	m := member(answers)
	if m != nil && m.GetState() != peerpb.StoreState_STORE_UNSPECIFIED {
		if agreed, err := b.agreeToJoin(ctx, answers, m); !agreed {
			return err
		}
		return b.joinThrough(ctx, m)
	}
	majority := b.noteMajority(answers)
	if len(missing) > 0 && majority == nil {
		b.agreed.Store(false)
	} else if err := b.agree(ctx, answers, false); err != nil {
		return err
	}
	if m != nil {
		b.logProgress("this node is a founder of a cluster that is being formed; waiting for the list of founders")
		return nil
	}
	if len(missing) > 0 && (majority == nil || time.Since(*majority) < absentWait) {
		b.logProgress("waiting for all nodes in --join to respond; missing: " + strings.Join(missing, ", "))
		return nil
	}
	return b.foundCluster(answers)
}

// updateUnlessMember persists a step's decision. The node may have accepted a list of founders since
// the step read the store, and the sender of that list relies on the acceptance.
func (b *bootstrapper) updateUnlessMember(change func(*Store)) error {
	return b.dir.Update(func(s *Store) {
		if !s.IsMember() {
			change(s)
		}
	})
}

// distinct returns one response per node, even if the node is listed under several --join
// addresses, and the addresses that did not respond.
func (b *bootstrapper) distinct(heard []*introduction) (answers []*introduction, missing []string) {
	seen := map[uint64]bool{}
	for i, a := range b.join {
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

// hello calls Hello on all --join addresses concurrently. The result has one element per address,
// which is nil if that address did not respond.
func (b *bootstrapper) hello(ctx context.Context) []*introduction {
	out := b.helloAll(ctx, b.join, peerCallTimeout)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.heard = map[string]uint64{}
	for i, a := range b.join {
		if out[i] != nil {
			b.heard[a] = out[i].GetNonce()
		}
	}
	return out
}

func (b *bootstrapper) helloAll(ctx context.Context, addresses []string, timeout time.Duration) []*introduction {
	out := make([]*introduction, len(addresses))
	var group sync.WaitGroup
	for i, a := range addresses {
		group.Go(func() { out[i] = b.helloAt(ctx, a, timeout) })
	}
	group.Wait()
	return out
}

// unlistedPeers returns the last known addresses of the other nodes that are not in --join.
func (b *bootstrapper) unlistedPeers() (addresses []string) {
	s := b.dir.Current()
	for _, n := range s.Peers {
		if n.ID != s.Node && !n.Replaced && !slices.Contains(b.join, n.Address) {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}

// helloAt returns the introduction of the node at an address, or nil if it does not respond. The
// timeout excludes the first lookup of a name, so that a slow name server hides no node.
func (b *bootstrapper) helloAt(ctx context.Context, address string, timeout time.Duration) (in *introduction) {
	if b.assumeSelf && address == b.address {
		return b.introduce(nil)
	}
	ctx, cancel := dial.WithTimeout(ctx, address, timeout)
	defer cancel()
	_ = b.withConn(address, func(c bootstrapConn) error {
		r, err := c.Hello(ctx, &peerpb.HelloRequest{From: b.introduce(nil)})
		in = r.GetFrom()
		b.warnOfMismatch(address, err)
		b.noteAddresses(in, r.GetOthers())
		return err
	})
	return in
}

// noteAddresses records, as candidates, the addresses that another member of this cluster reports
// for itself and for others. Only an established link confirms an address, because the responder
// may be a duplicate process whose links will be refused.
func (b *bootstrapper) noteAddresses(in *introduction, others []*peerpb.Whereabouts) {
	if !b.isOther(in) {
		return
	}
	b.addresses.Suggest(kv.NodeID(in.GetNodeId()), in.GetAddress())
	for _, o := range others {
		b.addresses.Suggest(kv.NodeID(o.GetNodeId()), o.GetAddress())
	}
}

// isOther reports whether an introduction comes from another node of this cluster.
func (b *bootstrapper) isOther(in *introduction) bool {
	s := b.dir.Current()
	return s.IsMember() && in.GetClusterId() == s.Cluster && in.GetNodeId() != 0 && kv.NodeID(in.GetNodeId()) != s.Node
}

func (b *bootstrapper) withConn(address string, call func(bootstrapConn) error) error {
	c, err := b.dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	return call(c)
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

// foundCluster persists a new cluster ID and the list of founders if this node has the smallest
// address. Otherwise it logs what the node is waiting for.
func (b *bootstrapper) foundCluster(answers []*introduction) error {
	slices.SortFunc(answers, func(a, b *introduction) int { return cmp.Compare(a.GetAddress(), b.GetAddress()) })
	s := b.dir.Current()
	switch {
	case !slices.ContainsFunc(answers, func(a *introduction) bool { return a.GetNonce() == s.Nonce }):
		b.logProgress("the nodes in --join are empty and this node is not among them; waiting for them to form a cluster")
		return nil
	case answers[0].GetNonce() != s.Nonce:
		b.logProgress("all nodes have responded; waiting for the node at " + answers[0].GetAddress() + " to found the cluster")
		return nil
	}
	for i := 1; i < len(answers); i++ {
		if answers[i].GetAddress() == answers[i-1].GetAddress() {
			return kv.Errorf(kv.Invalid, "two nodes advertise the address %s; give each its own reachable --listen or --advertise address", answers[i].GetAddress())
		}
	}
	cluster, version := datadir.RandomID(), kv.Version(PeerProtocol)
	for _, a := range answers {
		version = min(version, kv.Version(a.GetSpeaks()))
	}
	return b.dir.Update(func(s *Store) {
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
func (b *bootstrapper) notifyFounders(ctx context.Context, s *Store) error {
	for _, n := range s.Founders {
		if n.Nonce == s.Nonce {
			continue
		}
		if err := b.sendFounders(ctx, s, n.Address); err != nil {
			b.logProgress(fmt.Sprintf("founding the cluster: the node at %s has not accepted yet: %v", n.Address, err))
			return nil
		}
	}
	return b.dir.Update(func(s *Store) { becomeFounder(s, s.Cluster, s.Founders) })
}

// sendFounders sends the list of founders to the node at an address.
func (b *bootstrapper) sendFounders(ctx context.Context, s *Store, address string) error {
	ctx, cancel := dial.WithTimeout(ctx, address, peerCallTimeout)
	defer cancel()
	req := &peerpb.FormRequest{ClusterId: s.Cluster, Version: uint32(s.Reached)}
	for _, n := range s.Founders {
		req.Founders = append(req.Founders, &peerpb.Founder{NodeId: uint64(n.ID), Address: n.Address, Nonce: n.Nonce, Locality: n.Locality})
	}
	return b.withConn(address, func(c bootstrapConn) error {
		r, err := c.Form(ctx, req)
		if err == nil && r.GetRefused() != "" {
			err = kv.Errorf(kv.Denied, "%s", r.GetRefused())
		}
		return err
	})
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
func (b *bootstrapper) joinThrough(ctx context.Context, member *introduction) error {
	address := member.GetAddress()
	a, err := b.register(ctx, address, member.GetClusterId())
	if err != nil {
		b.logProgress(fmt.Sprintf("failed to join the cluster through %s: %v", address, err))
		return nil
	}
	if a.Node == 0 || a.ClusterID == 0 {
		return kv.Errorf(kv.Internal, "the node at %s accepted this node without assigning it an ID; please report this bug", address)
	}
	return b.updateUnlessMember(func(s *Store) {
		s.Cluster, s.Node, s.Peers = a.ClusterID, a.Node, a.Nodes
		s.Versions = s.Join(node.Versions{Marked: kv.Version(member.GetProtocol())})
	})
}

// register sends this node's address to the cluster through a member. The cluster assigns a node ID
// if it does not know the node yet.
func (b *bootstrapper) register(ctx context.Context, through string, cluster uint64) (*kv.JoinAnswer, error) {
	ctx, cancel := dial.WithTimeout(ctx, through, joinTimeout)
	defer cancel()
	if b.admin == nil {
		return nil, kv.Errorf(kv.Unavailable, "this node cannot join a cluster because Options.Admin is not set")
	}
	join := b.joinRequest()
	join.Cluster = cluster
	a, err := b.admin(ctx, through, &kv.AdminRequest{Join: join})
	if err != nil {
		return nil, err
	}
	if a.Join == nil {
		return nil, kv.Errorf(kv.Internal, "the node at %s sent an unexpected response to a join request", through)
	}
	return a.Join, nil
}

func (b *bootstrapper) joinRequest() *kv.JoinCluster {
	s := b.dir.Current()
	return &kv.JoinCluster{Address: b.address, Locality: b.locality, Nonce: s.Nonce, Cluster: s.Cluster, Node: s.Node}
}

// logProgress logs what the node is waiting for, at most once per bootstrapLogEvery.
func (b *bootstrapper) logProgress(what string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.said) >= bootstrapLogEvery {
		b.said = time.Now()
		b.log.Info(what)
	}
}

// warnOfMismatch logs a rate-limited warning if, at a first start, a node in --join is unreachable
// only because its TLS configuration does not match.
func (b *bootstrapper) warnOfMismatch(address string, err error) {
	if !errors.As(err, new(*certs.Mismatch)) || b.dir.Current().IsMember() { // once a member, its links log this
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.warned) >= bootstrapLogEvery {
		b.warned = time.Now()
		b.log.Warn("cannot query a node in --join", "address", address, "why", err.Error(), "error", err.Error())
	}
}
