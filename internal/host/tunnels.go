package host

import (
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/transport/relay"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// A node whose link to a peer is broken reaches it through tunnels at a third node, which package route
// chooses. This file opens and serves those tunnels. relay.go serves the tunnels of clients.

// Route returns a function that connects to another node on the route of this node's link to it. Such a
// connection is closed when the route changes. direct opens the connections that need no relay.
func (h *Host) Route(direct certs.Connect) certs.Connect {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if r := h.running.Load(); r != nil {
			return r.peers.Open(ctx, address, direct)
		}
		return direct(ctx, address)
	}
}

// CutOff reports whether this node has not reached another one for several seconds, on any route.
func (h *Host) CutOff(id kv.NodeID) bool {
	r := h.running.Load()
	return r != nil && r.peers.CutOff(id)
}

// Farthest returns the time to add to a timeout for each round trip to another node. It is 0 within a
// region (rule L120).
func (h *Host) Farthest() time.Duration {
	if r := h.running.Load(); r != nil {
		return time.Duration(r.loops[0].published.farthest.Load())
	}
	return 0
}

// optionsThrough returns the settings of a gRPC connection to a node whose sockets connect opens.
func (h *Host) optionsThrough(
	address string, connect certs.Connect,
) (credentials.TransportCredentials, []grpc.DialOption) {
	// With TLS, a tunnel takes six round trips on each leg. A dead machine still fails at connect's own timeout.
	options := append(peerOptions(), grpc.WithContextDialer(connect), connectWithin(relay.Timeout))
	return h.options.Network.Dialer().Through(connect).Credentials(address, nil), options
}

// dialRouted is like dialThrough, but follows the route to the node.
func (h *Host) dialRouted(address string, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	return h.dialThrough(address, h.Route(connectPeer), more...)
}

// dialThrough returns a gRPC connection to another node. It calls connect lazily, at the first call.
func (h *Host) dialThrough(address string, connect certs.Connect, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	transport, options := h.optionsThrough(address, connect)
	options = append(options, more...)
	return grpc.NewClient("passthrough:///"+address, append(options, grpc.WithTransportCredentials(transport))...)
}

// tunnelTo opens a tunnel to a node. It names the node by its ID, because the fault may be that this
// node has a wrong address for it.
func (h *Host) tunnelTo(ctx context.Context, through string, to kv.NodeID) (net.Conn, error) {
	return h.tunnelDialer(relay.NodeMagic).Open(ctx, through,
		relay.Request{Target: strconv.FormatUint(uint64(to), 10)})
}

// nodeTunnelProtocol admits the same callers as links do. The listener has thus checked the certificate
// of the opening node and its source, for which the destination sees only the relay's address.
func (h *Host) nodeTunnelProtocol() mux.Protocol {
	return mux.Protocol{
		ConnsMax:  divideFiles(filesMax()).tunnels,
		NodesOnly: true,
		Replay:    true,
		Refuse:    relay.Refusal(relay.NodeMagic),
		Serve: func(c net.Conn) {
			if refusal := h.serveNodeTunnel(c); refusal != nil {
				relay.Reply(c, refusal)
			}
		},
	}
}

// serveNodeTunnel ends a tunnel at this node, or extends it to a peer to which this node has a direct link.
func (h *Host) serveNodeTunnel(c net.Conn) (refusal *kv.Error) {
	_ = c.SetReadDeadline(time.Now().Add(relay.Timeout))
	_ = relay.Greet(c, relay.NodeMagic, h) // if either fails, so does the read
	q, _, _, err := relay.ReadRequest(c)
	if err != nil {
		errors.As(err, &refusal) // otherwise the caller has left
		return refusal
	}
	q.Plain = q.Plain || !certs.PeerOfConn(c).Encrypted
	id, err := strconv.ParseUint(q.Target, 10, 64)
	self, r := h.node.Load(), h.running.Load()
	switch {
	case err != nil:
		return kv.Errorf(kv.Invalid, "a node must name the destination of its tunnel by its ID, not as %q", q.Target)
	case r == nil:
		return noTarget("the node at %s is starting", h.address)
	case id != self && q.Forwarded:
		return noTarget("expected node %d at %s, but found node %d", id, h.address, self)
	case id != self:
		return h.extendNodeTunnel(r, c, q, kv.NodeID(id))
	}
	entered := mux.ReenterAsNode(c, q.Plain)
	if !entered {
		return noTarget("%s", certs.EncryptedOnly)
	}
	relay.Reply(c, nil)
	return nil
}

func (h *Host) extendNodeTunnel(r *running, c net.Conn, q relay.Request, to kv.NodeID) *kv.Error {
	x := r.peers.Get(to)
	if x == nil {
		return noTarget("node %d does not know node %d", h.node.Load(), to)
	}
	leg := x.State()
	if !leg.Up || leg.Via != route.Direct {
		return noTarget("node %d has no direct link to node %d", h.node.Load(), to)
	}
	return h.extendTunnel(c, relay.NodeMagic, leg.Address, q)
}
