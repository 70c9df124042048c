package host

import (
	"context"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/lifecycle"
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
	if r == nil || s.host.halted() {
		return errStarting
	}
	return r.snapshots.bulk(stream)
}

// Hello returns this node's identity.
func (s *service) Hello(ctx context.Context, req *peerpb.HelloRequest) (reply *peerpb.HelloReply, err error) {
	h := s.host
	h.decide(func(p *lifecycle.Process) { reply, err = p.ServeHello(task{host: h, ctx: ctx}, req) })
	if err != nil {
		return nil, status.Error(codes.Unavailable, kv.AsError(err).Message)
	}
	return reply, nil
}

// Form makes this node a founding member of a cluster.
func (s *service) Form(ctx context.Context, req *peerpb.FormRequest) (reply *peerpb.FormReply, _ error) {
	h := s.host
	h.decide(func(p *lifecycle.Process) { reply = p.ServeForm(task{host: h, ctx: ctx}, req) })
	return reply, nil
}

// serveLink receives messages over a link from another node. It refuses the link if this node is
// not running yet.
func (h *Host) serveLink(c net.Conn, become func(kind string) bool) {
	r := h.running.Load()
	if r == nil {
		link.Refuse(c, "the node is starting")
		return
	}
	if err := r.receiver.Serve(c, func() bool { return become(urgentLaneKind) }); err != nil {
		h.options.Log.Named("peers").Debug("incoming link closed", "from", c.RemoteAddr(), "error", err)
	}
}
