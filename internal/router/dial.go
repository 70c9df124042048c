package router

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// errGRPCOnly means that the TLS endpoint at an address does not support pipe connections.
var errGRPCOnly = errors.New("the endpoint supports only gRPC")

const (
	// connectTimeout is the timeout of the TCP connect. The kernel accepts a connection however busy
	// the node is, and short attempts detect a returning machine sooner.
	connectTimeout = 2 * connectMax
	// handshakeTimeout is the timeout of each later step, and gRPC's default. A node that is starting
	// or starved of CPU time needs seconds for a handshake, and starting over would add to its load.
	// Requests do not wait that long (refuseQueued).
	handshakeTimeout = 20 * time.Second
)

func connectTCP(ctx context.Context, address string) (net.Conn, error) {
	return dial.TCP(ctx, address, connectTimeout)
}

// dial opens a stream that lasts until ctx ends. The stream is a pipe connection, or a gRPC
// KV.Stream if a proxy terminates TLS (docs/design/connections.md#protocols).
func (l *link) dial(ctx context.Context, cut func()) (stream, error) {
	defer l.refuseQueued()()
	began := time.Now()
	// The node is spared during the dial, so that a precautionary refresh adds no second handshake.
	// If it was still spared before, then a dial has recently failed or been slow, or a stream has
	// closed. It may be restarting, so one success does not end its rest.
	troubled := l.spare.Swap(began.Add(handshakeTimeout).UnixNano()) > began.UnixNano()
	l.presented = l.router.config.firstBatch()
	s, err := l.openPipe(ctx)
	if errors.Is(err, errGRPCOnly) {
		s, err = l.openGRPC(ctx, cut)
	}
	// A handshake's duration shows how busy the node is, so it is spared for as long again.
	rest := time.Since(began)
	if e := kv.AsError(err); rejectsCredentials(err) || e != nil && e.What == identity.Mark {
		rest = 0 // the next refresh must reach the node, because it reports the refusal to the caller
	} else if err != nil || troubled {
		rest = max(rest, spareAfterFailure)
	}
	l.spare.Store(time.Now().Add(rest).UnixNano())
	return s, err
}

// spareAfterFailure is how long a node is spared after a connection to it has failed, and again
// after the next one has opened. A request tries three replicas within that time.
const spareAfterFailure = 5 * connectMax

// spared reports whether a gRPC connection to the node should be avoided for now, because the node
// is down or slow to complete handshakes. After a restart, a second connection from every client
// would double the work that the node must do before their requests succeed.
func (l *link) spared() bool {
	return time.Now().UnixNano() < l.spare.Load() && l.conn.GetState() != connectivity.Ready
}

// refuseQueued fails the queued requests every connectMax until stop is called, so that they can be
// retried at another node however long the dial takes.
func (l *link) refuseQueued() (stop func()) {
	done := make(chan struct{})
	var refusing sync.WaitGroup
	refusing.Go(func() {
		for {
			select {
			case <-time.After(connectMax):
				l.fail(l.route.explain(notConnected(l.address, context.DeadlineExceeded)))
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		refusing.Wait()
	}
}

func (l *link) openGRPC(ctx context.Context, cut func()) (stream, error) {
	late := time.AfterFunc(handshakeTimeout, cut)
	s, err := l.kv.Stream(ctx)
	if err == nil {
		inTime := late.Stop()
		if !inTime {
			err = context.DeadlineExceeded
		}
	}
	return &overGRPC{stream: s}, err
}

// connectGRPC opens the socket of a gRPC connection. gRPC cannot change its path after that, so a pipe
// connection first shows whether the node is behind its address, unless that is expected.
func (l *link) connectGRPC(ctx context.Context, address string) (net.Conn, error) {
	rt := l.route
	var rejected atomic.Bool
	conn, err := reach(ctx, rt, func(ctx context.Context, connect certs.Connect, direct bool) (net.Conn, error) {
		// The check costs a handshake. It is left out for a seed that has not led to a wrong node,
		// while the link's stream is open, and if no seed could relay, since there is then no other
		// path to choose.
		if direct && (!rt.seed || rt.misdirected.Load()) && !l.open() && len(rt.relays()) > 0 {
			g, err := rt.greet(ctx, connect, direct)
			if err != nil {
				rejected.Store(rejectsCredentials(err) || errors.As(err, new(*kv.Error)))
				return nil, err
			}
			_ = g.Close()
		}
		if direct {
			connect = l.router.direct(certs.TCP) // gRPC's own timeout applies, which allows for a slow path to a seed
		}
		return connect(ctx, address)
	})
	l.tunneled.Store(err == nil && rt.relayed.Load())
	if err != nil && rejected.Load() {
		return connectTCP(ctx, address) // gRPC would drop the reason, which its own checks find again
	}
	return conn, err
}

// openPipe opens a pipe connection that lasts until ctx ends.
func (l *link) openPipe(ctx context.Context) (stream, error) {
	g, err := reach(ctx, l.route, l.route.greet)
	if err != nil {
		return nil, err
	} else if g.pipe == nil {
		_ = g.Close()
		return nil, errGRPCOnly
	}
	context.AfterFunc(ctx, func() { _ = g.Close() })
	if _, encrypted := g.Conn.(*certs.Conn); encrypted {
		if err := l.authenticate(g.Conn, g.pipe); err != nil {
			return nil, err
		}
	}
	return g.pipe, g.SetDeadline(time.Time{})
}

// greeted is a connection on which the right node has responded, and no credentials have been sent.
type greeted struct {
	net.Conn
	pipe *wire.Pipe // nil if the endpoint supports only gRPC
}

// greet opens a pipe connection and waits for the node's first message. A successful TCP connect is not
// enough, because the kernel also accepts connections for a node that is suspended or has a full
// listener queue.
func (rt *route) greet(ctx context.Context, connect certs.Connect, direct bool) (*greeted, error) {
	dialing, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, err := rt.router.config.Certs.Dial(dialing, connect, rt.address, identity.Protocol, certs.ProtocolKVD,
		certs.ProtocolGRPC)
	if err != nil {
		return nil, err
	}
	g := &greeted{Conn: conn}
	t, encrypted := conn.(*certs.Conn)
	if encrypted && t.ConnectionState().NegotiatedProtocol != identity.Protocol {
		return g, nil
	}
	connected := time.Now()
	keep := context.AfterFunc(ctx, func() { _ = conn.Close() })
	g.pipe = wire.NewPipe(conn, 0)                         // no idle timeout; the link's watchdog detects a silent node
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout)) // if this fails, the write fails too
	_, err = conn.Write([]byte(wire.PipeMagic))
	switch {
	case err != nil:
	case encrypted:
		err = rt.verifyPipe(conn, direct)
	case rt.router.pin.id() == 0: // there is nothing to compare with
		err = g.pipe.Await(handshakeTimeout)
	default:
		_ = g.pipe.Send(identity.Question()) // if this fails, the read fails too, or finds the node's refusal
		err = rt.verifyPipe(conn, direct)
	}
	// If ctx has ended, the connection is being closed, even though the exchange may have
	// succeeded.
	kept := keep()
	if !kept {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	rt.noteExchange(time.Since(connected))
	if direct {
		rt.noteDirect()
	}
	return g, nil
}

// verifyPipe checks the cluster and the node of a new pipe connection.
func (rt *route) verifyPipe(conn net.Conn, direct bool) error {
	cluster, node, err := identity.ReadReply(conn)
	if err != nil {
		return err
	}
	bad := rt.router.pin.verify(rt.address, cluster)
	if bad == nil && direct { // the target of a tunnel has checked that it advertises the address
		bad = rt.checkNode(node)
	}
	if bad != nil {
		return bad
	}
	return nil
}

// authenticate sends the client's credentials and waits for the node to accept them. No request is
// sent before that, so a rejection leaves no request with an unknown outcome.
func (l *link) authenticate(conn net.Conn, p *wire.Pipe) error {
	first := l.presented
	if first == nil { // send an empty batch, so the node does not wait for a token
		first = wire.AppendHead(nil, 0)
	}
	if err := p.Send(first); err != nil {
		return err
	}
	_ = conn.SetReadDeadline(time.Now().Add(handshakeTimeout)) // if this fails, the read fails too
	answer, err := wire.ReadFirstBatch(conn)
	if err != nil {
		return err
	}
	b, bad := wire.OpenBatch(answer)
	if bad != nil {
		return bad
	}
	f, ok := b.Next()
	if ok {
		return wire.DecodeError(f.Body)
	}
	l.router.observe(b.Observed)
	return nil
}

// overGRPC implements stream on top of a gRPC KV.Stream.
type overGRPC struct {
	stream kvpb.KV_StreamClient
	ops    kvpb.OpBatch
}

func (g *overGRPC) Send(batch []byte) error {
	// No copy is needed: gRPC encodes the message before Send returns, and no interceptor keeps it.
	g.ops.Frames = batch
	return g.stream.Send(&g.ops)
}

func (g *overGRPC) SendFrom(r io.Reader, n int) error {
	batch := make([]byte, n)
	if _, err := io.ReadFull(r, batch); err != nil {
		return err
	}
	return g.stream.Send(&kvpb.OpBatch{Frames: batch})
}

func (g *overGRPC) RecvPooled() (batch []byte, pooled bool, err error) {
	m, err := g.stream.Recv()
	return m.GetFrames(), false, err
}
