package host

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/transport/relay"
	"github.com/kvd-db/kvd/kv"
)

// relaySocketsMax equals the limit of the other client protocols. A tunnel to another node has two sockets.
const relaySocketsMax = 16 << 10

func (h *Host) relayProtocol() mux.Protocol {
	return mux.Protocol{
		ConnsMax: relaySocketsMax,
		Clients:  true,
		Replay:   true,
		Refuse:   relay.Refusal(relay.Magic),
		Serve: func(c net.Conn) {
			if refusal := h.serveRelay(c); refusal != nil {
				relay.Reply(c, h.guard.Refused(refusal))
			}
		},
	}
}

// serveRelay connects an authenticated caller to this node or to another one. The caller gains no
// rights, because it authenticates again inside the tunnel.
func (h *Host) serveRelay(c net.Conn) (refusal *kv.Error) {
	_ = c.SetReadDeadline(time.Now().Add(relay.Timeout))
	_ = relay.Greet(c, relay.Magic, h) // if either fails, so does the read
	q, user, token, err := relay.ReadRequest(c)
	if err != nil {
		errors.As(err, &refusal) // otherwise the caller has left
		return refusal
	}
	peer := certs.PeerOfConn(c)
	rights := h.guard.Caller(peer, user, token).Rights()
	caller := h.meter.Caller(rights, c.RemoteAddr())
	if err := rights.Known(); err != nil {
		return caller.Denied(err)
	}
	if err := caller.Admit(c.RemoteAddr()); err != nil { // the target counts the connection for its user
		return err
	}
	// A plain connection has full access to a target that accepts it, so a user must not switch to one.
	if !q.Forwarded || !rights.Node() {
		q.Plain = !peer.Encrypted
	}
	switch {
	case q.Target == h.address:
		return h.acceptTunnel(c, q.Plain)
	// A tunnel is extended only once, so wrong addresses cannot send it in a circle.
	case q.Forwarded:
		return noTarget("the address leads to the node that advertises %s: correct --advertise", h.address)
	// Without this case, any user could make this node connect to an arbitrary address.
	case !h.isAdvertised(q.Target):
		return noTarget("no node of the cluster advertises %q: kvcli nodes lists the addresses", q.Target)
	}
	return h.extendTunnel(c, relay.Magic, q.Target, q)
}

// extendTunnel repeats a request at the address of its target, and then copies bytes until the tunnel
// ends.
func (h *Host) extendTunnel(c net.Conn, magic, address string, q relay.Request) (refusal *kv.Error) {
	q.Forwarded = true
	forwarded := mux.Forward(c, func(ctx context.Context) net.Conn {
		target, err := h.tunnelDialer(magic).Open(ctx, address, q)
		if err != nil {
			refusal = noTarget("node %d cannot connect to it either: %v", h.Info().ID, err)
			return nil
		}
		relay.Reply(c, nil)
		return target
	})
	if !forwarded {
		return kv.Errorf(kv.Unavailable, "%s", mux.TooMany)
	}
	return refusal
}

// acceptTunnel ends a tunnel at this node.
func (h *Host) acceptTunnel(c net.Conn, plain bool) *kv.Error {
	switch {
	case plain && !h.options.Network.acceptsPlaintext():
		return noTarget("%s", certs.EncryptedOnly)
	case !plain && !h.HasCerts():
		return noTarget("%s does not use TLS: start that node with --certs", h.address)
	}
	relay.Reply(c, nil)
	mux.Reenter(c, !plain)
	return nil
}

func (h *Host) tunnelDialer(magic string) relay.Dialer {
	return relay.Dialer{
		Magic: magic,
		Certs: h.options.Network.Dialer(),
		Connect: func(ctx context.Context, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, link.ConnectTimeout)
			defer cancel()
			if dial := h.options.Network.Dial; dial != nil {
				return dial(ctx, address)
			}
			return certs.TCP(ctx, address)
		},
		Verify: func(address string, cluster uint64) *kv.Error {
			return identity.Compare(address, cluster, h.ClusterID())
		},
	}
}

func noTarget(format string, args ...any) *kv.Error {
	err := kv.Errorf(kv.Unavailable, format, args...)
	err.What = relay.NoTarget
	return err
}
