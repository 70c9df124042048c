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
	if r, caller := h.running.Load(), kv.NodeID(req.GetFrom().GetNodeId()); h.bootstrap.isOther(req.GetFrom()) {
		branched := false
		h.dir.Witness.Use(func(s *witness.State) { reply.From.History, branched = s.Testimony(), s.Branched(caller) })
		if reply.From.Running = r != nil; branched && r != nil {
			reply.From.CallerIncarnation = r.receiver.Incarnation(caller)
		}
	}
	return reply, nil
}

// Form makes this node a founding member of a cluster.
func (s *service) Form(_ context.Context, req *peerpb.FormRequest) (*peerpb.FormReply, error) {
	return s.host.bootstrap.serveForm(req), nil
}

// serveLink receives messages over a link from another node. It refuses the link if this node is
// not running yet.
func (h *Host) serveLink(c net.Conn) {
	r := h.running.Load()
	if r == nil {
		link.Refuse(c, "the node is starting")
		return
	}
	if err := r.receiver.Serve(c); err != nil {
		h.options.Log.Named("peers").Debug("incoming link closed", "from", c.RemoteAddr(), "error", err)
	}
}
