package host

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/wire"
)

// gRPC settings for connections between nodes and for the server that clients use. Fixed window
// sizes disable gRPC's bandwidth estimation, which costs a ping per read.
const (
	streamWindowBytes = 8 << 20
	connWindowBytes   = 32 << 20
	socketBufferBytes = 128 << 10
	headerBytesMax    = 64 << 10
	// peerSilenceMax is how long sent data may go unacknowledged before the connection is closed
	// (TCP_USER_TIMEOUT). A new connection then finds out whether the peer is back.
	peerSilenceMax = 3 * time.Second
	// idleMax is how long a gRPC connection may go without calls before it is closed. The client
	// reconnects when it needs to, and no call fails, because the connection ends with GOAWAY.
	idleMax = 5 * time.Minute
	// workersPerCPU is the number of goroutines that are reused across calls, so that their stacks
	// need not grow each time. A stream occupies its worker until it ends. When no worker is free, a
	// call gets a new goroutine instead of waiting.
	workersPerCPU = 32
)

func connectPeer(ctx context.Context, address string) (net.Conn, error) {
	return dial.TCP(ctx, address, link.ConnectTimeout)
}

func peerOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithInitialWindowSize(streamWindowBytes),
		grpc.WithInitialConnWindowSize(connWindowBytes),
		grpc.WithReadBufferSize(socketBufferBytes),
		grpc.WithWriteBufferSize(socketBufferBytes),
		grpc.WithNoProxy(),
		grpc.WithContextDialer(connectPeer),
		grpc.WithDisableServiceConfig(),
		grpc.WithUserAgent("kvd"),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(link.MessageBytesMax),
			grpc.MaxCallSendMsgSize(link.MessageBytesMax)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: peerSilenceMax}),
		connectWithin(link.ConnectTimeout),
	}
}

// connectWithin limits each attempt to connect, including its handshakes.
func connectWithin(timeout time.Duration) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: link.ReconnectMin, Multiplier: 2, MaxDelay: link.ReconnectMax},
		MinConnectTimeout: timeout,
	})
}

// newServer returns the node's gRPC server, which serves both peers and clients.
func newServer(admission ...grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append(slices.Concat(wire.ServerOptions(), admission),
		grpc.Creds(certs.ServerCredentials()),
		grpc.MaxHeaderListSize(headerBytesMax),
		grpc.InitialWindowSize(streamWindowBytes),
		grpc.InitialConnWindowSize(connWindowBytes),
		grpc.ReadBufferSize(socketBufferBytes),
		grpc.WriteBufferSize(socketBufferBytes),
		grpc.MaxRecvMsgSize(link.MessageBytesMax),
		grpc.MaxSendMsgSize(link.MessageBytesMax),
		grpc.MaxConcurrentStreams(1<<16),
		grpc.WaitForHandlers(true),
		grpc.NumStreamWorkers(uint32(workersPerCPU*cgroup.Procs())),
		grpc.ConnectionTimeout(mux.PrefaceTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:              20 * time.Second,
			Timeout:           mux.ClientSilenceMax,
			MaxConnectionIdle: idleMax,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             5 * time.Second,
			PermitWithoutStream: true,
		}),
	)...)
}
