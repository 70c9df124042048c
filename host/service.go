package host

import (
	"context"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/internal/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// service implements the gRPC service between nodes. It serves Hello and Form from the start, but
// accepts snapshots only once the node is running.
type service struct {
	peerpb.UnimplementedPeerServer
	host *Host
}

var errStarting = status.Error(codes.Unavailable, "the node is starting")

// Bulk receives a replica snapshot.
func (s *service) Bulk(stream grpc.ClientStreamingServer[peerpb.Chunk, peerpb.BulkAck]) error {
	r := s.host.running.Load()
	if r == nil || s.host.continuity.halted.Load() {
		return errStarting
	}
	return r.snapshots.bulk(stream)
}

// Hello returns this node's identity.
func (s *service) Hello(ctx context.Context, req *peerpb.HelloRequest) (*peerpb.HelloReply, error) {
	h := s.host
	reply := h.bootstrap.serveHello(ctx, req)
	store, from := h.dir.Current(), req.GetFrom()
	switch {
	case isForeign(store, from) && from.GetClusterId() == store.Cluster:
		// One side has grown from a copy. The caller needs this node's history to find out, but would
		// mistake the memories of its peers for those of other nodes with the same IDs.
		h.dir.Witness.Use(func(s *witness.State) { reply.From.History = s.OwnTestimony() })
		reply.From.Running = h.running.Load() != nil
		h.foreigners.noteCaller(store, from)
	case isForeign(store, from):
		if isMemberAddress(store, from.GetAddress()) {
			h.foreigners.note(store, from.GetAddress(), from)
		}
	case store.IsMember() && from.GetClusterId() == store.Cluster:
		if from.GetNonce() == store.Nonce && h.continuity.contradiction() != "" {
			return nil, status.Error(codes.Unavailable, "the node is exiting") // so the caller is no duplicate
		}
		h.testify(store, from, reply.From)
	}
	return reply, nil
}

// testify adds this node's histories to its response to a caller of the same cluster.
func (h *Host) testify(store *Store, from, reply *introduction) {
	r, caller, branched := h.running.Load(), kv.NodeID(from.GetNodeId()), false
	h.dir.Witness.Use(func(s *witness.State) { reply.History, branched = s.Testimony(), s.Branched(caller) })
	if r == nil {
		return
	}
	if reply.AcceptedIncarnation = r.receiver.Incarnation(caller); branched {
		reply.CallerIncarnation = reply.AcceptedIncarnation
	}
	// An unknown caller suggests that this directory is an old copy. A witness of release 0.4.0 would
	// stop for good if it took that copy for a running node.
	alone := servesAlone(store)
	reply.Running = !alone || h.isRegistered(caller)
	if (alone || caller == store.Node) && from.GetAddress() != h.address {
		h.continuity.doubt(from.GetAddress())
	}
}

// Form makes this node a founding member of a cluster.
func (s *service) Form(_ context.Context, req *peerpb.FormRequest) (*peerpb.FormReply, error) {
	return s.host.bootstrap.serveForm(req), nil
}

// serveLink receives messages over a link from another node. It refuses the link if this node is
// not running yet.
func (h *Host) serveLink(c net.Conn, become func(kind string) bool) {
	r := h.running.Load()
	if r == nil {
		link.Refuse(c, "the node is starting")
		return
	}
	if err := r.receiver.ServeWith(c, func() bool { return become(urgentLaneKind) }); err != nil {
		h.options.Log.Named("peers").Debug("incoming link closed", "from", c.RemoteAddr(), "error", err)
	}
}
