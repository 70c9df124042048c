package host

import (
	"context"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// introduce returns this node's introduction for the caller to. If the caller is an empty node that
// is listed as a founder of this cluster, the state is STORE_UNSPECIFIED: the caller must wait for
// the list of founders instead of joining.
func (b *bootstrapper) introduce(to *introduction) *introduction {
	s := b.dir.Current()
	in := &introduction{
		State: peerpb.StoreState_STORE_EMPTY, Address: b.address, Nonce: s.Nonce, SupportNanos: int64(s.Support),
		Format: link.StoreFormatFixed, Protocol: uint32(s.Oldest()), Speaks: uint32(s.Offered(PeerProtocol, b.versionMax)), Locality: b.locality,
	}
	if b.founding != nil {
		in.Offer = b.founding.Offer()
	}
	if !s.IsMember() {
		return in
	}
	in.State, in.ClusterId, in.NodeId = peerpb.StoreState_STORE_INITIALISED, s.Cluster, uint64(s.Node)
	in.RecoveredFrom = b.recoveredFrom
	if to.GetState() == peerpb.StoreState_STORE_EMPTY && slices.ContainsFunc(s.Founders, func(n kv.NodeInfo) bool { return n.Nonce == to.GetNonce() }) {
		in.State = peerpb.StoreState_STORE_UNSPECIFIED
	}
	return in
}

// serveHello responds with this node's identity. If the caller is a founder that has not received
// the list of founders yet, for example because the founding node crashed, serveHello sends it the
// list.
func (b *bootstrapper) serveHello(ctx context.Context, req *peerpb.HelloRequest) *peerpb.HelloReply {
	in := b.introduce(req.GetFrom())
	reply := &peerpb.HelloReply{From: in}
	if b.isOther(req.GetFrom()) {
		b.noteAddresses(req.GetFrom(), nil)
		reply.Others = b.addresses.All()
	}
	if in.GetState() == peerpb.StoreState_STORE_UNSPECIFIED {
		s := b.dir.Current()
		if err := b.sendFounders(ctx, s, req.GetFrom().GetAddress()); err != nil {
			b.log.Debug("failed to notify a founder", "address", req.GetFrom().GetAddress(), "error", err)
		}
	}
	return reply
}

// serveForm makes this node a founding member, or responds with the reason for refusing.
func (b *bootstrapper) serveForm(req *peerpb.FormRequest) *peerpb.FormReply {
	err := b.accept(req)
	reply := &peerpb.FormReply{From: b.introduce(nil)}
	if err != nil {
		reply.Refused = kv.AsError(err).Message
	}
	return reply
}

func (b *bootstrapper) accept(req *peerpb.FormRequest) error {
	founders := make([]kv.NodeInfo, 0, len(req.GetFounders()))
	for _, n := range req.GetFounders() {
		founders = append(founders, kv.NodeInfo{
			ID: kv.NodeID(n.GetNodeId()), Address: n.GetAddress(), Locality: n.GetLocality(), Nonce: n.GetNonce(),
			Core: len(founders) < coreVoters(len(req.GetFounders())),
		})
	}
	agreed := b.checkFounders(founders)
	var refused error
	err := b.dir.Update(func(s *Store) {
		switch {
		case s.IsMember() && s.Cluster == req.GetClusterId(): // repeated request
		case s.Cluster != 0 && s.Cluster != req.GetClusterId():
			refused = kv.Errorf(kv.Denied, "the node at %s belongs to cluster %016x or is founding it; start all nodes with the same --join and empty data directories", b.address, s.Cluster)
		case !slices.ContainsFunc(founders, func(n kv.NodeInfo) bool { return n.Nonce == s.Nonce }):
			refused = kv.Errorf(kv.Denied, "the data directory of the node at %s was wiped after the cluster began to form; wipe the data directories of all nodes", b.address)
		case req.GetVersion() > PeerProtocol:
			refused = kv.Errorf(kv.Denied, "the cluster is being founded at version %d, but the kvd at %s supports versions up to %d; upgrade kvd on that node", req.GetVersion(), b.address, PeerProtocol)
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
func (b *bootstrapper) checkFounders(founders []kv.NodeInfo) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.founding != nil && !b.agreed.Load() {
		return kv.Errorf(kv.Unavailable, "the node at %s has not agreed to the data that the founders bring", b.address)
	}
	// A founder that has accepted a list sends it back to node 1. After a restore, node 1 must still wait
	// for all the others. Otherwise two overlapping majorities could both serve (rule O11).
	restored := b.majority.Load() != nil
	if restored && len(founders) > 0 && founders[0].Address == b.address {
		return kv.Errorf(kv.Unavailable, "the node at %s is founding the restored cluster, and waits until all other founders have accepted", b.address)
	}
	matched := map[uint64]bool{}
	for _, address := range b.join {
		nonce, answered := b.heard[address]
		i := slices.IndexFunc(founders, func(n kv.NodeInfo) bool {
			return answered && n.Nonce == nonce || n.Address == address
		})
		if i < 0 && restored && len(founders) > len(b.join)/2 {
			continue
		}
		if i < 0 {
			if !answered {
				return kv.Errorf(kv.Unavailable, "the node at %s has not received a response from %s yet", b.address, address)
			}
			return kv.Errorf(kv.Denied, "the node at %s lists %s in --join, which is not among the founders; start all nodes with the same --join", b.address, address)
		}
		matched[founders[i].Nonce] = true
	}
	if len(matched) != len(founders) {
		return kv.Errorf(kv.Denied, "the node at %s lists %d nodes in --join, but there are %d founders; start all nodes with the same --join", b.address, len(matched), len(founders))
	}
	return nil
}

// grpcBootstrapConn implements bootstrapConn over gRPC.
type grpcBootstrapConn struct {
	conn *grpc.ClientConn
	peerpb.PeerClient
	mismatch atomic.Pointer[certs.Mismatch]
}

// dialBootstrap connects to a node with the TLS settings of n.
func (n *Network) dialBootstrap(address string) (bootstrapConn, error) {
	c := &grpcBootstrapConn{}
	conn, err := dialPeer(address, n.Dialer().Credentials(address, c.mismatch.Store))
	if err != nil {
		return nil, err
	}
	c.conn, c.PeerClient = conn, peerpb.NewPeerClient(conn)
	return c, nil
}

func (c *grpcBootstrapConn) Hello(ctx context.Context, r *peerpb.HelloRequest) (*peerpb.HelloReply, error) {
	reply, err := c.PeerClient.Hello(ctx, r)
	if m := c.mismatch.Load(); err != nil && m != nil {
		return nil, m
	}
	if status.Convert(err).Message() == certs.EncryptedOnly {
		return nil, &certs.Mismatch{Message: certs.EncryptedOnly}
	}
	return reply, err
}

func (c *grpcBootstrapConn) Form(ctx context.Context, r *peerpb.FormRequest) (*peerpb.FormReply, error) {
	return c.PeerClient.Form(ctx, r)
}

func (c *grpcBootstrapConn) Close() error { return c.conn.Close() }
