// Package relay implements the handshake that opens a tunnel to a node through another address of its
// cluster (proto/FORMAT.md). A client or a node uses it with the relay, and the relay with the target:
//
//	client ── handshake ──► relay ── handshake ──► target
//	client ════════ an ordinary connection ═══════► target
//
// Both ends abandon the handshake's TLS session and continue on its socket, so data is encrypted only
// once, between the client and the target. They take turns, so neither reads beyond the handshake.
package relay

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// Magic is the preamble that both sides send.
const Magic = "KVDR"

// NodeMagic replaces Magic for a tunnel that a node opens. Such tunnels have their own slots, and may
// carry links.
const NodeMagic = "KVDT"

// Timeout limits a handshake. It equals that of a direct connection, which allows for a starved node.
const Timeout = 20 * time.Second

// NoTarget is the What field of a refusal whose cause is the target, and not the relay.
const NoTarget = "relay target"

// ErrUnsupported means that a server has responded, but in another protocol.
var ErrUnsupported = errors.New("it does not support relaying, which needs a kvd node without a proxy that terminates TLS")

// Request asks for a tunnel.
type Request struct {
	Target    string // the address that the node advertises; after NodeMagic, its decimal ID
	Forwarded bool   // the sender is a relay, so the receiver must be the target
	Plain     bool   // the relay's client does not use TLS
}

const (
	flagForwarded = 1 << iota
	flagPlain
	flagsEnd
)

func (q Request) encode() []byte {
	var flags byte
	if q.Forwarded {
		flags |= flagForwarded
	}
	if q.Plain {
		flags |= flagPlain
	}
	return append([]byte{flags}, q.Target...)
}

// Dialer opens tunnels.
type Dialer struct {
	Magic   string // NodeMagic, or empty for Magic
	Certs   *certs.Dialer
	Connect certs.Connect
	Token   []byte // the first batch of a pipe connection, or nil
	// Verify accepts or rejects the cluster of the relay, before the token is sent.
	Verify func(address string, cluster uint64) *kv.Error
}

// Open returns a connection that behaves like a new TCP connection to the target. ctx limits only the
// handshake.
func (d Dialer) Open(ctx context.Context, through string, q Request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	conn, err := d.Certs.Dial(ctx, d.Connect, through, identity.Protocol, certs.ProtocolKVD, certs.ProtocolGRPC)
	if err != nil {
		return nil, err
	}
	socket := conn
	if t, ok := conn.(*certs.Conn); ok {
		socket = t.Conn
		if t.ConnectionState().NegotiatedProtocol != identity.Protocol {
			_ = conn.Close()
			return nil, ErrUnsupported
		}
	}
	keep := context.AfterFunc(ctx, func() { _ = conn.Close() })
	err = d.ask(conn, through, q)
	if !keep() {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return socket, socket.SetDeadline(time.Time{})
}

func (d Dialer) ask(conn net.Conn, through string, q Request) error {
	d.Magic = cmp.Or(d.Magic, Magic)
	magic := []byte(d.Magic)
	_, _ = conn.Write(magic) // if this fails, so does the read
	if _, err := io.ReadFull(conn, magic); err != nil {
		return err
	} else if string(magic) != d.Magic {
		return ErrUnsupported
	}
	cluster, _, err := identity.ReadReply(conn)
	if err != nil {
		return err
	}
	if err := d.Verify(through, cluster); err != nil {
		return err
	}
	if d.Token == nil {
		d.Token = wire.AppendHead(nil, 0)
	}
	if err := send(conn, "", d.Token, q.encode()); err != nil {
		return err
	}
	return readVerdict(conn)
}

func readVerdict(from io.Reader) error {
	verdict, err := wire.ReadFirstBatch(from)
	if err != nil {
		return err
	}
	b, bad := wire.OpenBatch(verdict)
	if bad != nil {
		return bad
	}
	if f, ok := b.Next(); ok {
		return wire.DecodeError(f.Body)
	} else if b.Err() != nil {
		return b.Err()
	}
	return nil
}

// Greet sends the first message of a node, which names its cluster.
func Greet(to io.Writer, magic string, n identity.Member) error {
	return send(to, magic, identity.Greeting(n))
}

// Refusal returns a mux.Refusal, which sends a reason in place of the greeting.
func Refusal(magic string) func(to net.Conn, why string) {
	return func(to net.Conn, why string) {
		_ = send(to, magic, verdict(kv.Errorf(kv.Unavailable, "%s", why))) // the peer may have disconnected
	}
}

// ReadRequest reads all that the caller sends, including Magic. The error is a *kv.Error if the input
// is malformed.
func ReadRequest(from io.Reader) (q Request, user, token string, _ error) {
	if _, err := io.CopyN(io.Discard, from, int64(len(Magic))); err != nil {
		return q, "", "", err
	}
	credentials, err := wire.ReadFirstBatch(from)
	if err != nil {
		return q, "", "", err
	}
	b, err := wire.ReadFirstBatch(from)
	if err != nil {
		return q, "", "", err
	}
	user, token, bad := wire.TokenOfBatch(credentials)
	if bad != nil {
		return q, "", "", bad
	}
	if len(b) < 2 || len(b) > 1+kv.AddressBytesMax || b[0] >= flagsEnd {
		return q, "", "", kv.Errorf(kv.Invalid, "the request for a tunnel is malformed: send known flags, and an address of 1 to %d bytes", kv.AddressBytesMax)
	}
	return Request{Target: string(b[1:]), Forwarded: b[0]&flagForwarded != 0, Plain: b[0]&flagPlain != 0},
		user, token, nil
}

// Reply ends the handshake. If refusal is nil, the tunnel is open.
func Reply(to io.Writer, refusal *kv.Error) {
	_ = send(to, "", verdict(refusal)) // if this fails, so does the next read
}

func verdict(refusal *kv.Error) []byte {
	if refusal == nil {
		return wire.AppendHead(nil, 0)
	}
	return wire.AppendError(wire.AppendHead(nil, 0), 0, refusal)
}

// send writes a preamble, and then each message after its length.
func send(to io.Writer, preamble string, messages ...[]byte) error {
	b := []byte(preamble)
	for _, m := range messages {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(m))), m...)
	}
	_, err := to.Write(b)
	return err
}
