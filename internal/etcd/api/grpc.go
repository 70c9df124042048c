package api

import (
	"context"
	"maps"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/tap"

	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/wire"
)

// overheadBytes is etcd's allowance for the parts of a message other than the request.
const overheadBytes = 512 << 10

// messageBytesMax returns the maximum size of a client's message.
func (o *Options) messageBytesMax() int { return o.RequestBytesMax + overheadBytes }

// fragmentBytesMax returns the maximum size of one fragment of a watch response.
func (o *Options) fragmentBytesMax() int {
	return min(o.RequestBytesMax, requestBytesMaxDefault) + overheadBytes
}

// workersPerCPU is the number of goroutines that are reused across calls, so that their stacks need
// not grow each time. They take turns, so the stacks of more workers would not stay in the CPU's
// cache. A watch stream occupies its worker until it ends. When no worker is free, a call gets a new
// goroutine.
const workersPerCPU = 16

// windowBytes is the flow-control window of a stream, and so the amount of a request that gRPC
// buffers before it is charged to the memory budget. It is fixed, because an adaptive window costs
// a ping per read.
const windowBytes = 128 << 10

// idleMax is how long a connection without calls stays open, so that abandoned clients do not use up
// the port's connections. etcd has no such limit, but no call fails: an open watch or keep-alive
// stream is a call, and GOAWAY makes the client reconnect for its next one, with the same token.
const idleMax = 5 * time.Minute

// waitingMethods are the methods whose calls may stay open indefinitely.
var waitingMethods = map[string]bool{
	pb.Watch_Watch_FullMethodName: true, "/v3lockpb.Lock/Lock": true,
	"/v3electionpb.Election/Campaign": true, "/v3electionpb.Election/Observe": true,
}

// sheddable are the methods that start new work.
var sheddable = map[string]bool{
	pb.KV_Range_FullMethodName: true, pb.KV_RangeStream_FullMethodName: true, pb.KV_Put_FullMethodName: true,
	pb.KV_DeleteRange_FullMethodName: true, pb.KV_Txn_FullMethodName: true, pb.Lease_LeaseGrant_FullMethodName: true,
}

// tap runs on the goroutine that reads a connection, before a call gets its own goroutine. It
// authorizes the call and accounts for it, and must not block.
func (s *Server) tap(ctx context.Context, info *tap.Info) (_ context.Context, err error) {
	if sheddable[info.FullMethodName] && admission.Shed(ctx, s.options.Shedder, 0) {
		return ctx, status(admission.ErrShed)
	}
	if !isHealthMethod(info.FullMethodName) {
		if ctx, err = s.admit(ctx, info); err != nil {
			return ctx, err
		}
	}
	if err := s.arrivals.Admit(ctx, info); err != nil {
		return ctx, status(err)
	}
	return ctx, nil
}

// admissionPort returns the configuration for charging this server's calls to the memory budget.
func (o *Options) admissionPort() *admission.Port {
	// A RangeStream holds the page just read, its response message, its encoding and the page in
	// the transport.
	const pages = 4 * streamPageBytes
	exempt := maps.Clone(waitingMethods)
	exempt[pb.Auth_Authenticate_FullMethodName] = true // its own queue is bounded, and must not fill the budget
	return &admission.Port{
		Budget: o.Memory, MessageBytes: o.messageBytesMax(), WindowBytes: windowBytes, Status: status,
		Exempt: exempt, Inspect: inspectRequest, Gzip: true,
		Shedder: o.Shedder, StartsWork: func(method string) bool { return sheddable[method] },
		Overloaded: func(err error) bool { return err == rpctypes.ErrGRPCRequestTooManyRequests },
		Pages:      map[string]int64{pb.KV_RangeStream_FullMethodName: pages},
	}
}

// grpcOptions returns the options of the gRPC server. The keepalive policy is permissive, because
// etcd's clients ping every few seconds even when idle.
func (o *Options) grpcOptions() []grpc.ServerOption {
	const writeBytes = 256 << 10 // large, since each write wakes the client; connections share the buffers
	const readBytes = 8 << 10    // small, since every connection keeps its own buffer
	return append(wire.ServerOptions(),
		grpc.Creds(certs.ServerCredentials()),
		grpc.ConnectionTimeout(mux.PrefaceTimeout),
		grpc.MaxHeaderListSize(64<<10),
		grpc.MaxRecvMsgSize(o.messageBytesMax()),
		//lint:ignore SA1019 Its successor applies to all servers, and compresses responses outside the budget.
		grpc.RPCDecompressor(grpc.NewGZIPDecompressor()),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(math.MaxUint32),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             o.KeepaliveMinTime,
			PermitWithoutStream: true,
		}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:              o.KeepaliveInterval,
			Timeout:           o.KeepaliveTimeout,
			MaxConnectionIdle: idleMax,
		}),
		grpc.InitialWindowSize(windowBytes), grpc.InitialConnWindowSize(4<<20),
		grpc.WriteBufferSize(writeBytes), grpc.ReadBufferSize(readBytes),
		grpc.WaitForHandlers(true),
		grpc.NumStreamWorkers(uint32(workersPerCPU*cgroup.Procs())),
	)
}
