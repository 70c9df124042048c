package host

import (
	"cmp"
	"context"
	"path"

	"google.golang.org/grpc"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// Guard returns the access guard, which authorizes the callers of this node.
func (h *Host) Guard() *access.Guard { return h.guard }

// ClusterID returns the ID of this node's cluster, or 0 until it has joined one.
func (h *Host) ClusterID() uint64 {
	if h.cluster.Load() == 0 { // cached, so that requests neither lock nor copy the store
		if s := h.dir.Current(); s.IsMember() {
			h.cluster.Store(s.Cluster)
		}
	}
	return h.cluster.Load()
}

// callChecks returns the gRPC server options that check each call before it is served.
func (h *Host) callChecks() []grpc.ServerOption {
	h.watchDenials()
	h.calls = admission.NewTap(h.memory, h.pacing, waitingMethods, h.memory.RejectsStanding)
	return []grpc.ServerOption{grpc.InTapHandle(h.admitHeaders), grpc.ChainUnaryInterceptor(h.admitMessage)}
}

var errShed = wire.Status(admission.ErrShed)

// waitingMethods are the methods for clients whose calls may stay open indefinitely.
var waitingMethods = map[string]bool{
	apipb.Keys_Watch_FullMethodName:          true,
	apipb.Locks_Lock_FullMethodName:          true,
	apipb.Groups_Elect_FullMethodName:        true,
	apipb.Groups_WatchMembers_FullMethodName: true,
	apipb.Groups_WatchLeader_FullMethodName:  true,
}

// admitHeaders rejects a call before its body is read if it is meant for another cluster, if its
// method was removed, if the caller is not authorized, or if the caller is a client whose connection
// exceeds the connection limit. Other nodes are exempt from that limit. It runs on the goroutine that
// reads the connection, and must not block.
func (h *Host) admitHeaders(ctx context.Context, info *tap.Info) (context.Context, error) {
	if err := identity.Admit(h, info.Header[identity.Header]); err != nil {
		return ctx, wire.Status(err)
	}
	if err := access.Removed(info.FullMethodName); err != nil {
		return ctx, wire.Status(err)
	}
	rights := h.guard.IdentityOf(ctx).Rights()
	if from, ok := grpcpeer.FromContext(ctx); ok && rights.Known() == nil {
		if err := h.admitConnection(ctx, from, rights, info.FullMethodName); err != nil {
			return ctx, wire.Status(err)
		}
	}
	if err := rights.Method(info.FullMethodName); err != nil {
		return ctx, wire.Status(h.guard.Refused(h.meter.CallerOf(ctx, rights).Denied(err)))
	}
	if api.StartsWork(info.FullMethodName) && admission.Shed(ctx, h, 0) {
		return ctx, errShed
	}
	if err := h.calls.Admit(ctx, info); err != nil {
		return ctx, wire.Status(err)
	}
	return ctx, nil
}

// admitConnection applies the limits on connections to an authenticated caller.
func (h *Host) admitConnection(
	ctx context.Context, from *grpcpeer.Peer, rights *access.Rights, method string,
) *kv.Error {
	if ofNode := rights.Node() && (access.ForNodes(method) || wire.WasPassedOn(ctx)); !ofNode {
		return h.meter.Caller(rights, from.Addr).Calling(method).Connect(from.LocalAddr, from.Addr)
	}
	admitted := mux.Admit(from.Addr, true)
	if !admitted {
		return kv.Errorf(kv.Unavailable, "%s", mux.TooMany)
	}
	return nil
}

// admitMessage authorizes a call again once its message has arrived, because the caller may have
// delayed the message until after its grant was revoked. A call that changes the cluster is written
// to the audit log of the node that the user contacted.
func (h *Host) admitMessage(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	caller := h.guard.CallerOf(ctx)
	rights := caller.Rights()
	refusal := cmp.Or(rights.Method(info.FullMethod), caller.ConsoleMethod(info.FullMethod))
	if refusal == nil {
		refusal = rights.Message(request)
	}
	if refusal != nil {
		return nil, wire.Status(h.guard.Refused(h.meter.CallerOf(ctx, rights).Denied(refusal)))
	}
	answer, err := handle(ctx, request)
	if access.Changes(info.FullMethod) && (!rights.Node() || !wire.WasPassedOn(ctx)) {
		h.Audit(h.meter.CallerOf(ctx, rights).Context(ctx), rights.User(), path.Base(info.FullMethod),
			describeMessage(request.(proto.Message).ProtoReflect()), wire.FromStatus(err))
	}
	return answer, err
}
