package etcdapi

import (
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/internal/admission"
	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/proto/wire"
)

// messageBytesMax is how large a message of a client may be, and a part of what is sent in parts.
const messageBytesMax = requestBytesMax + 512<<10

// workers are goroutines that serve one call after the other: a new one has to grow its stack each time, which takes a tenth of the CPU
// of a put. Streams of watches keep theirs; when none is left, calls get new ones.
const workers = 256

// windowBytes is how much of a request gRPC buffers before it is charged. The window is fixed, because
// one that adapts costs a ping for each read.
const windowBytes = 128 << 10

// admissionPort describes the port to the memory budget.
func admissionPort(b *memory.Budget) *admission.Port {
	// A stream of pages holds the one it has read, the one it encodes and the one in the transport.
	const pages = 4 * streamPageBytes
	return &admission.Port{
		Budget: b, MessageBytes: messageBytesMax, WindowBytes: windowBytes, Status: status,
		Exempt: map[string]bool{
			pb.Watch_Watch_FullMethodName: true, "/v3lockpb.Lock/Lock": true,
			"/v3electionpb.Election/Campaign": true, "/v3electionpb.Election/Observe": true,
		},
		Pages: map[string]int64{pb.KV_RangeStream_FullMethodName: pages},
	}
}

// grpcOptions are those of a gRPC server for etcd's clients. They ping every few seconds, also while nothing is asked.
func grpcOptions() []grpc.ServerOption {
	const writeBytes = 256 << 10 // at once: each write wakes the client. Connections share these buffers
	return append(wire.ServerOptions(),
		grpc.Creds(certs.ServerCredentials()),
		grpc.ConnectionTimeout(mux.PrefaceTimeout),
		grpc.MaxHeaderListSize(64<<10),
		grpc.MaxRecvMsgSize(messageBytesMax),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(math.MaxUint32),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 20 * time.Second, Timeout: mux.ClientSilenceMax, MaxConnectionIdle: 5 * time.Minute}),
		grpc.InitialWindowSize(windowBytes), grpc.InitialConnWindowSize(4<<20),
		grpc.WriteBufferSize(writeBytes),
		grpc.WaitForHandlers(true),
		grpc.NumStreamWorkers(workers),
	)
}
