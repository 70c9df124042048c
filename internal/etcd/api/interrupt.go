package api

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
)

// requiresLeader reports whether the client has set WithRequireLeader.
func requiresLeader(ctx context.Context) bool {
	v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}

// errLeaderFailed is etcd's error text for a write with an unknown outcome, with a code that etcd's
// client does not retry. The client would retry LeaseGrant and LeaseRevoke after any Unavailable
// status.
var errLeaderFailed = grpcstatus.Error(codes.Unknown, rpctypes.ErrorDesc(rpctypes.ErrGRPCTimeoutDueToLeaderFail))

// errStillQueued fails a Lock or Campaign call whose key may have been written and cannot be
// deleted without a leader. A plain "no leader" error would imply that the call had no effect.
var errStillQueued = grpcstatus.Error(codes.Unavailable,
	"etcdserver: no leader; the lease may keep its place in the queue: repeat the call with the same lease, or revoke it")

// leaderLost translates the error of a call that was canceled because the leader was lost. The
// store reports a canceled write as ambiguous unless the write certainly had no effect.
func leaderLost(ctx context.Context, err error) error {
	canceled := grpcstatus.Code(err) == codes.Canceled || errors.Is(err, context.Canceled)
	switch method, _ := grpc.Method(ctx); method {
	case pb.Lease_LeaseGrant_FullMethodName, pb.Lease_LeaseRevoke_FullMethodName:
		if errors.Is(err, rpctypes.ErrGRPCTimeoutDueToLeaderFail) {
			return errLeaderFailed
		}
	case "/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign":
		if canceled || errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			return errStillQueued
		}
	}
	if canceled {
		return rpctypes.ErrGRPCNoLeader
	}
	return err
}

// call runs a handler. If the client requires a leader, the call fails once the leader is lost.
func (s *Server) call(ctx context.Context, handle func(context.Context) error) error {
	if err := s.awaitPolicy(ctx); err != nil {
		return err
	}
	ctx, err := s.meterCall(ctx)
	if err != nil {
		return err
	}
	if !requiresLeader(ctx) {
		return handle(ctx)
	}
	lost := s.leader.lost.signal()
	if lost.Err() != nil {
		return rpctypes.ErrGRPCNoLeader
	}
	ctx, release := until(ctx, lost)
	defer release()
	err = handle(ctx)
	if err != nil && lost.Err() != nil {
		return leaderLost(ctx, err)
	}
	return err
}

// unary is the interceptor for unary calls.
func (s *Server) unary(
	ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (response any, err error) {
	// The info has recipespb's names for Lock and Election calls, not those that clients use.
	method, _ := grpc.Method(ctx)
	err = s.calls.count(method, func() error {
		return s.call(ctx, func(ctx context.Context) (err error) {
			response, err = handle(ctx, request)
			return err
		})
	})
	return response, err
}

// unaryEncoded is unary for the gRPC server, whose codec accepts responses that encode themselves.
func (s *Server) unaryEncoded(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	response, err := s.unary(ctx, request, info, handle)
	return encoded(response), err
}

// endless lists the streams that run until the client closes them. Drain cancels them instead of
// waiting for them.
var endless = map[string]bool{
	pb.Watch_Watch_FullMethodName:          true,
	pb.Lease_LeaseKeepAlive_FullMethodName: true,
	"/v3electionpb.Election/Observe":       true,
	healthpb.Health_Watch_FullMethodName:   true,
}

// stream is the interceptor for streaming calls.
func (s *Server) stream(
	service any, g grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	run := func(ctx context.Context) error {
		return s.call(ctx, func(ctx context.Context) error { return handle(service, boundStream{g, ctx}) })
	}
	return s.calls.count(info.FullMethod, func() error {
		if endless[info.FullMethod] {
			return s.untilDrain(g.Context(), run)
		}
		return run(g.Context())
	})
}

// errDropped has a code after which etcd's client does not resume a watch.
var errDropped = grpcstatus.Error(codes.NotFound,
	"etcdserver: the keyspace was dropped, and its revisions and leases are no longer valid: read the keys again")

// inPolicy reports whether the node's access policy has the keyspace.
func (o *Options) inPolicy() bool { return o.Guard != nil && o.Guard.Etcd(o.Keyspace) != nil }

// untilDrain runs wait with a context that Drain cancels. In that case it returns an error that
// makes etcd's client switch to another endpoint, unless the keyspace was dropped.
func (s *Server) untilDrain(ctx context.Context, wait func(context.Context) error) error {
	ctx, release := until(ctx, s.draining)
	defer release()
	existed := s.options.inPolicy()
	err := wait(ctx)
	switch {
	case err == nil:
	case s.dropped.Load(), existed && !s.options.inPolicy(): // the loss of access may end the wait first
		return errDropped
	case s.draining.Err() != nil:
		return rpctypes.ErrGRPCStopped
	}
	return err
}

// boundStream is a stream with a derived context.
type boundStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s boundStream) Context() context.Context { return s.ctx }
