package host

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// callPeer makes one call on a connection of its own, with the TLS settings of n. It connects through
// tunnel unless that is nil. If the TLS settings are why it fails, the error is a *certs.Mismatch.
func (n *Network) callPeer(
	ctx context.Context, call lifecycle.Call, tunnel certs.Connect, send func(context.Context, peerpb.PeerClient) error,
) error {
	connect := tunnel
	if connect == nil {
		dial.Await(ctx, call.Address)
		connect = connectTo(call.IP)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := &callLimit{begun: time.Now(), timeout: call.Timeout}
	limit.timer = time.AfterFunc(call.Timeout, func() { cancel(errNoResponse) })
	defer limit.timer.Stop()
	connect = limit.watch(connect)

	var mismatch atomic.Pointer[certs.Mismatch]
	conn, err := grpc.NewClient("passthrough:///"+call.Address, append(peerOptions(),
		grpc.WithTransportCredentials(n.Dialer().Through(connect).Credentials(call.Address, mismatch.Store)),
		grpc.WithContextDialer(connect), connectWithin(call.Timeout+callExtensionMax))...)
	if err != nil {
		return err
	}
	defer conn.Close()
	err = send(ctx, peerpb.NewPeerClient(conn))
	switch {
	case err == nil:
		return nil
	case mismatch.Load() != nil:
		return mismatch.Load()
	case status.Convert(err).Message() == certs.EncryptedOnly:
		return &certs.Mismatch{Message: certs.EncryptedOnly}
	case limit.dialErr.Load() != nil:
		return *limit.dialErr.Load()
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return errors.New(status.Convert(err).Message())
}

var errNoResponse = errors.New("no response in time")

// connectTo returns a function that connects to the port of an address at the given IP address, or at
// any if ip is empty.
func connectTo(ip string) certs.Connect {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if _, port, err := net.SplitHostPort(address); err == nil && ip != "" {
			address = net.JoinHostPort(ip, port)
		}
		return connectPeer(ctx, address)
	}
}

const (
	// callExtension is the ratio of a call's extension to the time until the peer's first bytes, which
	// is two round trips. A call takes up to five, and the peer may make one of its own to respond.
	callExtension = 5
	// callExtensionMax allows for a tunnel, which doubles the distance.
	callExtensionMax = 2 * 2 * callExtension * kv.RoundTripSupported
)

// callLimit is the timeout of a call. It grows with the time that the peer takes to accept the
// connection and to send its first bytes. A distant peer thus gets its round trips, while one that is
// down or frozen costs only the timeout.
type callLimit struct {
	begun   time.Time
	timeout time.Duration
	timer   *time.Timer
	dialErr atomic.Pointer[error]
}

func (l *callLimit) extend() {
	took := time.Since(l.begun)
	l.timer.Reset(l.timeout + min(callExtension*took, callExtensionMax) - took)
}

func (l *callLimit) watch(connect certs.Connect) certs.Connect {
	return func(ctx context.Context, address string) (net.Conn, error) {
		c, err := connect(ctx, address)
		if err != nil {
			l.dialErr.Store(&err)
			return nil, err
		}
		l.extend()
		return &firstReadConn{Conn: c, afterRead: sync.OnceFunc(l.extend)}, nil
	}
}

// firstReadConn reports when a read has returned.
type firstReadConn struct {
	net.Conn
	afterRead func()
}

func (c *firstReadConn) Read(b []byte) (int, error) {
	defer c.afterRead()
	return c.Conn.Read(b)
}
