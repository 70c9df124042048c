package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/host/internal/datadir"
	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// Times of a first start.
const (
	peerCallTimeout   = time.Second
	retryEvery        = 150 * time.Millisecond
	bootstrapLogEvery = 5 * time.Second
	joinTimeout       = 5 * time.Second
)

// bootstrapper finds out, at a first start, which cluster this node belongs to.
//
//	everybody listed in --join is asked: who are you?
//	  one is a member already ──► this node asks to join, and comes as a new one
//	  all have answered, and all are empty:
//	     the one with the smallest address founds the cluster: draws its id, numbers the
//	     nodes by address, chooses the newest version that all speak, writes that down,
//	     tells the others until each has acknowledged, and only then is a member itself
//	     the others wait to be told, and accept it if the founders are those that they know
//
// The founder's notes survive its crash, so the same cluster is founded in the end. Every step is
// idempotent by the nonces of the stores.
type bootstrapper struct {
	dir       *datadir.Dir
	join      []string
	address   string
	locality  string
	dial      func(address string) (bootstrapConn, error)
	admin     AdminCall
	addresses *link.AddressBook
	log       hclog.Logger

	mu     sync.Mutex
	heard  map[string]uint64 // by address in --join: the nonce of who answered last
	said   time.Time
	warned time.Time // of certificates
}

// introduction is what a node says of itself.
type introduction = peerpb.Introduction

// bootstrapConn is a connection for the calls of a first start.
type bootstrapConn interface {
	Hello(context.Context, *peerpb.HelloRequest) (*peerpb.HelloReply, error)
	Form(context.Context, *peerpb.FormRequest) (*peerpb.FormReply, error)
	Close() error
}

// run returns once the store belongs to a cluster.
func (b *bootstrapper) run(ctx context.Context) error {
	for {
		if s := b.dir.Current(); s.IsMember() {
			return nil
		}
		if err := b.step(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return kv.Errorf(kv.Canceled, "stopped before the cluster was formed")
		case <-time.After(retryEvery):
		}
	}
}

// step asks everybody and does what the answers allow.
func (b *bootstrapper) step(ctx context.Context) error {
	heard := b.hello(ctx)
	if err := b.findDuplicate(ctx, heard); err != nil {
		return err
	}
	answers, missing := b.distinct(heard)
	s := b.dir.Current()
	if s.IsMember() {
		return nil
	}
	for _, a := range answers {
		if a.GetSupportNanos() != int64(s.Support) {
			return kv.Errorf(kv.Denied, "the node at %s has a support duration of %s, this one has %s: it is a constant of the cluster, configure the same on all nodes",
				a.GetAddress(), time.Duration(a.GetSupportNanos()), s.Support)
		}
		if p := a.GetProtocol(); p < kv.VersionOldest || p > PeerProtocol {
			return kv.Errorf(kv.Denied, "the node at %s belongs to a cluster of version %d, and this kvd speaks versions %d to %d: start the same kvd here as there", a.GetAddress(), p, kv.VersionOldest, PeerProtocol)
		}
	}
	if s.Forming() {
		return b.notifyFounders(ctx, s)
	}
	if m := member(answers); m != nil {
		if m.GetState() == peerpb.StoreState_STORE_UNSPECIFIED {
			b.logProgress("a cluster that this node helps to found is being formed: waiting to be told")
			return nil
		}
		return b.joinThrough(ctx, m)
	}
	if len(missing) > 0 {
		b.logProgress("waiting for all nodes of --join to answer; missing: " + strings.Join(missing, ", "))
		return nil
	}
	return b.foundCluster(answers)
}

// distinct has each node once that answered at an address of --join, and the addresses where nobody did.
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

// hello asks who is at each address of --join; nil where nobody answers.
func (b *bootstrapper) hello(ctx context.Context) []*introduction {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	out := make([]*introduction, len(b.join))
	var group sync.WaitGroup
	for i, a := range b.join {
		group.Go(func() { out[i] = b.helloAt(ctx, a) })
	}
	group.Wait()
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

// ask asks who is at an address; nil if nobody answers.
func (b *bootstrapper) helloAt(ctx context.Context, address string) (in *introduction) {
	_ = b.withConn(address, func(c bootstrapConn) error {
		r, err := c.Hello(ctx, &peerpb.HelloRequest{From: b.introduce(nil)})
		in = r.GetFrom()
		b.warnOfMismatch(address, err)
		b.noteAddresses(in, r.GetOthers())
		return err
	})
	return in
}

// noteAddresses keeps what another node of this cluster says of itself and of others, to be tried. Only a link proves it: this
// may be a copy of that node, which will be refused.
func (b *bootstrapper) noteAddresses(in *introduction, others []*peerpb.Whereabouts) {
	if !b.isOther(in) {
		return
	}
	b.addresses.Suggest(kv.NodeID(in.GetNodeId()), in.GetAddress())
	for _, o := range others {
		b.addresses.Suggest(kv.NodeID(o.GetNodeId()), o.GetAddress())
	}
}

// isOther reports whether it is another node of this cluster that introduces itself.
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

// member is one of those that belong to a cluster, nil if there is none.
func member(answers []*introduction) *introduction {
	var m *introduction
	for _, a := range answers {
		if a.GetClusterId() != 0 && (m == nil || a.GetState() == peerpb.StoreState_STORE_UNSPECIFIED) {
			m = a
		}
	}
	return m
}

// found begins the founding if that is this node's task.
func (b *bootstrapper) foundCluster(answers []*introduction) error {
	slices.SortFunc(answers, func(a, b *introduction) int { return cmp.Compare(a.GetAddress(), b.GetAddress()) })
	s := b.dir.Current()
	switch {
	case !slices.ContainsFunc(answers, func(a *introduction) bool { return a.GetNonce() == s.Nonce }):
		b.logProgress("the nodes of --join are empty, and this one is not among them: waiting until they are a cluster")
		return nil
	case answers[0].GetNonce() != s.Nonce:
		b.logProgress("all nodes have answered: waiting for the one at " + answers[0].GetAddress() + " to found the cluster")
		return nil
	}
	for i := 1; i < len(answers); i++ {
		if answers[i].GetAddress() == answers[i-1].GetAddress() {
			return kv.Errorf(kv.Invalid, "two nodes call themselves %s: give each a --listen (or --advertise) address under which the others reach it", answers[i].GetAddress())
		}
	}
	cluster, version := datadir.RandomID(), kv.Version(PeerProtocol)
	for _, a := range answers {
		version = min(version, kv.Version(a.GetSpeaks()))
	}
	return b.dir.Update(func(s *Store) {
		s.Cluster, s.Versions = cluster, s.Join(node.Versions{Reached: version})
		for i, a := range answers {
			s.Founders = append(s.Founders, kv.NodeInfo{
				ID: kv.NodeID(i + 1), Address: a.GetAddress(), Locality: a.GetLocality(), Nonce: a.GetNonce(), Core: i < coreVoters(len(answers)),
			})
		}
	})
}

// coreVoters is how many of n founders hold the system partition: an odd number, 5 at most.
func coreVoters(n int) int {
	const coreVotersMax = 5
	n = min(n, coreVotersMax)
	return n - (n+1)%2
}

// tellFounders tells each founder that it is one, and makes this node a member once all know.
func (b *bootstrapper) notifyFounders(ctx context.Context, s *Store) error {
	for _, n := range s.Founders {
		if n.Nonce == s.Nonce {
			continue
		}
		if err := b.sendFounders(ctx, s, n.Address); err != nil {
			b.logProgress(fmt.Sprintf("founding the cluster: the node at %s does not agree yet: %v", n.Address, err))
			return nil
		}
	}
	return b.dir.Update(func(s *Store) { becomeFounder(s, s.Cluster, s.Founders) })
}

// tell sends a node the founders.
func (b *bootstrapper) sendFounders(ctx context.Context, s *Store, address string) error {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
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

// becomeFounder makes the store that of the founder with its nonce.
func becomeFounder(s *Store, cluster uint64, founders []kv.NodeInfo) {
	for _, n := range founders {
		if n.Nonce == s.Nonce {
			s.Cluster, s.Node, s.Founders, s.Peers = cluster, n.ID, founders, founders
		}
	}
}

// joinThrough asks a member to be taken into its cluster.
func (b *bootstrapper) joinThrough(ctx context.Context, member *introduction) error {
	address := member.GetAddress()
	a, err := b.register(ctx, address)
	if err != nil {
		b.logProgress(fmt.Sprintf("joining the cluster through %s: %v", address, err))
		return nil
	}
	if a.Node == 0 || a.ClusterID == 0 {
		return kv.Errorf(kv.Internal, "the node at %s took this node in without giving it a number: report this", address)
	}
	return b.dir.Update(func(s *Store) {
		s.Cluster, s.Node, s.Peers = a.ClusterID, a.Node, a.Nodes
		s.Versions = s.Join(node.Versions{Marked: kv.Version(member.GetProtocol())})
	})
}

// register tells the cluster, through a member, the address of this node. One that it does not
// know gets a number.
func (b *bootstrapper) register(ctx context.Context, through string) (*kv.JoinAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if b.admin == nil {
		return nil, kv.Errorf(kv.Unavailable, "this node was made without a way to send admin requests to the cluster")
	}
	a, err := b.admin(ctx, through, &kv.AdminRequest{Join: &kv.JoinCluster{Address: b.address, Locality: b.locality, Nonce: b.dir.Current().Nonce}})
	if err != nil {
		return nil, err
	}
	if a.Join == nil {
		return nil, kv.Errorf(kv.Internal, "the node at %s answers a question that was not asked", through)
	}
	return a.Join, nil
}

// say tells the operator what is waited for, but not all the time.
func (b *bootstrapper) logProgress(what string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.said) >= bootstrapLogEvery {
		b.said = time.Now()
		b.log.Info(what)
	}
}

// warnOfMismatch tells the operator, but not all the time, of a node that is missing at a first start only since its TLS does not fit.
func (b *bootstrapper) warnOfMismatch(address string, err error) {
	if !errors.As(err, new(*certs.Mismatch)) || b.dir.Current().IsMember() { // the links of a member say it
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.warned) >= bootstrapLogEvery {
		b.warned = time.Now()
		b.log.Warn("a node of --join cannot be asked", "address", address, "why", err.Error())
	}
}
