package host

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/access"
	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
	"github.com/kvd-db/kvd/proto/wire"
)

// Guard says what the callers of this node may do.
func (h *Host) Guard() *access.Guard { return h.guard }

// admission is what a gRPC call has to pass before it is served.
func (h *Host) admission() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if err := admit(ctx, info.FullMethod); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := admit(stream.Context(), info.FullMethod); err != nil {
				return err
			}
			return handler(srv, stream)
		}),
	}
}

// admit refuses a call of a client that has come when clients had all connections that they may have. Other nodes
// send snapshots, find each other, join, and pass questions on: they are let in.
func admit(ctx context.Context, method string) error {
	from, ok := grpcpeer.FromContext(ctx)
	ofNode := strings.HasPrefix(method, "/"+peerpb.Peer_ServiceDesc.ServiceName+"/") || strings.HasSuffix(method, ".Admin/Join") || wire.WasPassedOn(ctx)
	if !ok || mux.Admit(from.Addr, ofNode) {
		return nil
	}
	return wire.Status(kv.Errorf(kv.Unavailable, "%s", mux.TooMany))
}
