package router

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/wire"
)

// errGRPCOnly says that whoever ends TLS at an address knows no pipes.
var errGRPCOnly = errors.New("only gRPC is spoken there")

// dial opens a stream, which ends with ctx: a pipe (docs/adr/0009), or a KV.Stream behind a proxy that ends TLS.
func (l *link) dial(ctx context.Context, cut func()) (stream, error) {
	if p, err := l.openPipe(ctx); !errors.Is(err, errGRPCOnly) {
		return p, err
	}
	late := time.AfterFunc(connectMax, cut)
	s, err := l.kv.Stream(ctx)
	if err == nil && !late.Stop() {
		err = context.DeadlineExceeded
	}
	return &overGRPC{stream: s}, err
}

// openPipe returns once the node has said something: one that is stopped, or that waits for space in its
// listener's queue, accepts connections too.
func (l *link) openPipe(ctx context.Context) (stream, error) {
	began := time.Now()
	dialing, cancel := context.WithTimeout(ctx, connectMax)
	defer cancel()
	conn, err := l.router.config.Certs.Dial(dialing, certs.TCP, l.address, certs.ProtocolKVD, certs.ProtocolGRPC)
	if err != nil {
		return nil, err
	}
	socket := conn
	t, encrypted := conn.(*certs.Conn)
	if encrypted {
		if t.ConnectionState().NegotiatedProtocol != certs.ProtocolKVD {
			_ = conn.Close()
			return nil, errGRPCOnly
		}
		socket = t.Conn
	}
	connected := time.Now()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	p := wire.NewPipe(conn, 0) // silence is watched for by the link
	_ = conn.SetWriteDeadline(time.Now().Add(connectMax))
	if _, err = conn.Write([]byte(wire.PipeMagic)); err == nil && encrypted {
		err = l.introduce(conn, p)
	} else if err == nil {
		err = p.Await(connectMax)
	}
	if err == nil {
		took := kernelTrip(socket)
		if took == 0 { // both are a round trip; the first may have waited for the name, the second for the node's program
			took = min(connected.Sub(began), time.Since(connected))
		}
		l.opened(took)
	}
	return p, err
}

// introduce says who calls, and hears whether the node lets it in. No request is sent before that, so a refusal leaves none in doubt.
func (l *link) introduce(conn net.Conn, p *wire.Pipe) error {
	first := l.router.config.FirstBatch
	if first == nil { // the node need not wait for a token
		first = wire.AppendHead(nil, 0)
	}
	if err := p.Send(first); err != nil {
		return err
	}
	_ = conn.SetReadDeadline(time.Now().Add(connectMax)) // if it fails, so does the read
	answer, err := wire.ReadFirstBatch(conn)
	if err != nil {
		return err
	}
	b, bad := wire.OpenBatch(answer)
	if bad != nil {
		return bad
	}
	if f, ok := b.Next(); ok {
		return wire.DecodeError(f.Body)
	}
	l.router.observe(b.Heard)
	return conn.SetReadDeadline(time.Time{})
}

// overGRPC are the batches of a KV.Stream.
type overGRPC struct {
	stream kvpb.KV_StreamClient
	ops    kvpb.OpBatch
}

func (g *overGRPC) Send(batch []byte) error {
	g.ops.Frames = batch // encoded before Send returns, and no interceptor keeps it
	return g.stream.Send(&g.ops)
}

func (g *overGRPC) Recv() ([]byte, error) {
	m, err := g.stream.Recv()
	return m.GetFrames(), err
}
