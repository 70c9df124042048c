package host

import (
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/transport/relay"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// fileShares divides the process's limit on open files among their uses.
type fileShares struct {
	engine    int // the engine's table files
	clients   int // client connections
	undecided int // connections whose protocol is not known yet
	spare     int // gRPC connections from nodes, beyond the client limit
	links     int // incoming links from other nodes
	admin     int // admin port connections
	// These two borrow from the reserve.
	lanes   int // second connections of incoming links
	tunnels int // sockets of tunnels between other nodes
}

// divideFiles divides a limit on open files. Other nodes have priority: a limit of 1024 allows for
// about 190 of them. At least a sixth of the files that the engine does not take is reserved for
// the log and for outgoing connections. Clients get the remainder.
func divideFiles(files int) fileShares {
	const linksWanted = 256
	engine := sizing.EngineFilesMax(files)
	rest := max(files-engine, 0)
	s := fileShares{
		engine:    engine,
		undecided: min(max(rest/12, 8), 4096),
		spare:     min(max(rest/32, 4), 64),
		links:     max(min(rest/4, max(files/16, linksWanted), link.ConnsMax), 8),
		admin:     min(max(rest/32, 4), 1024),
		lanes:     min(max(rest/16, 8), link.ConnsMax),
		tunnels:   min(max(rest/12, 16), 8192),
	}
	// Undecided connections count twice, because as many again may be open to receive a refusal.
	// The admin port counts three times: for its served, undecided and refused connections.
	s.clients = max(rest-rest/6-2*s.undecided-s.spare-s.links-3*s.admin, 8)
	return s
}

// filesMax returns the process's limit on open files.
func filesMax() int {
	const most = 1 << 20 // a higher limit makes no difference
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return most
	}
	return int(min(uint64(limit.Cur), most))
}

// perPort returns the shares of one port when clients are spread over the given number of ports.
func (s fileShares) perPort(ports int) fileShares {
	s.clients = max(s.clients/ports, 1)
	s.undecided = max(s.undecided/ports, 1)
	return s
}

// connectionBytes is the approximate memory of an idle client connection: its buffers, the stacks
// of its goroutines, and the state of TLS and gRPC.
const connectionBytes = 64 << 10

// portShares returns the connection limits of each port for clients. Connections are not charged to
// the memory budget, because a crowd at one port must not close the others. Instead, those of one
// port may take half as much memory as the budget has.
func portShares(l *Limits) fileShares {
	const least = 256 // for programs that embed a node with a very small budget
	s := divideFiles(filesMax()).perPort(1 + l.Ports)
	if budget := l.MemoryBytes; budget > 0 {
		s.clients = int(min(int64(s.clients), max(budget/2/connectionBytes, least)))
	}
	return s
}

// ports applies the node's connection limits and TLS to its listeners, and reports the connections
// that they refuse.
type ports struct {
	options  *Options
	tls      *certificates
	guard    *access.Guard
	policy   func() *kv.Policy
	metrics  *metrics
	refusals *refusalLog // shared with the log of denied requests
}

// urgentLaneKind is the kind of a link's second connection. Its slots are separate, because a link
// works without one.
const urgentLaneKind = "heartbeats"

// openMain starts accepting nodes and clients on the main port.
func (p *ports) openMain(
	l net.Listener, protocols mux.Protocols, serveLink func(net.Conn, func(string) bool),
) *mux.Listener {
	s := portShares(&p.options.Limits)
	protocols[link.Magic] = mux.Protocol{ServeKinds: serveLink, ConnsMax: s.links, NodesOnly: true, Refuse: link.Refuse}
	protocols[urgentLaneKind] = mux.Protocol{ConnsMax: s.lanes}
	o := p.clientOptions(s)
	o.SpareMax = s.spare
	// In the order of OpenPort.
	o.ALPN = []string{identity.Protocol, certs.ProtocolKVD, certs.ProtocolHTTP1, certs.ProtocolGRPC}
	o.PlainAt = p.options.Network.PlainAt
	return p.open("listen", l, protocols, o)
}

// PortSecurity says how a port encrypts its connections.
type PortSecurity struct {
	TLS   *certs.Acceptor // nil if the port accepts no TLS
	Plain bool            // the port accepts plaintext
}

// Security returns the encryption of the node's own port.
func (h *Host) Security() *PortSecurity {
	return &PortSecurity{TLS: h.tls.acceptor, Plain: h.options.Network.acceptsPlaintext()}
}

// OpenPort starts accepting clients on an additional port, which counts toward Limits.Ports. The
// name labels the port in logs and metrics and must be unique among open ports; the name of a
// closed port may be reused. The caller must close the returned listener.
//
// If own is nil, the port encrypts as the node's does, and limits the connections of unknown callers.
// Otherwise no connection counts as anonymous, so the server behind the port must authorize its callers.
func (h *Host) OpenPort(name string, l net.Listener, protocols mux.Protocols, own *PortSecurity) *mux.Listener {
	s := portShares(&h.options.Limits)
	o := h.ports.clientOptions(s)
	if own != nil {
		o = mux.Options{ClientsMax: s.clients, UndecidedMax: s.undecided, TLS: own.TLS, EncryptedOnly: !own.Plain}
	}
	o.SpareMax = -1
	o.ALPN = []string{certs.ProtocolHTTP1, certs.ProtocolGRPC} // mux.Protocol.HTTP2 reverses this order
	// A paused client acknowledges no data once its socket is full. The port's server decides how
	// long to wait for it, and TCP keepalive still detects a vanished machine.
	o.SilenceMax = 0
	return h.ports.open(name, l, protocols, o)
}

func (p *ports) clientOptions(s fileShares) mux.Options {
	const anonymousMax = 1024
	o := mux.Options{
		ClientsMax:    s.clients,
		UndecidedMax:  s.undecided,
		SilenceMax:    mux.ClientSilenceMax,
		EncryptedOnly: !p.options.Network.acceptsPlaintext(),
	}
	if p.tls.folder != nil {
		o.TLS = p.tls.acceptor
		o.Knows = p.knows
		o.AnonymousMax = min(s.undecided, anonymousMax)
		o.IsAdmin = p.isAdmin
		o.ClientsMax = max(s.clients-o.AnonymousMax, (s.clients+1)/2)
	}
	return o
}

// knows reports whether a TLS peer is a known node or user, whose connection is therefore not
// treated as anonymous. Until the node has received the list of users, any verified certificate
// qualifies, because closing those connections would only make them repeat their handshakes. Their
// calls are still authorized individually.
func (p *ports) knows(peer certs.Peer) bool {
	return p.guard.Knows(peer) || peer.Name != "" && p.policy() == nil
}

// isAdmin excludes nodes, whose connections for forwarded requests would use up the reserved slots.
func (p *ports) isAdmin(peer certs.Peer) bool {
	return !peer.Node && p.guard.Caller(peer, "", "").Rights().All()
}

// openAdmin starts accepting HTTP connections. Health probes and metrics scrapers need no TLS,
// so each handler enforces its own requirements.
func (p *ports) openAdmin(l net.Listener) *mux.Listener {
	s := divideFiles(filesMax())
	return p.open("admin", l, nil, mux.Options{
		CallsMax: s.admin, UndecidedMax: s.admin, SpareMax: -1, Refuse: mux.RefuseHTTP(http.StatusServiceUnavailable),
		TLS: p.tls.acceptor, ALPN: []string{certs.ProtocolHTTP1},
	})
}

// open starts a multiplexing listener on a port and reports its connections and refusals as
// metrics.
func (p *ports) open(port string, l net.Listener, protocols mux.Protocols, o mux.Options) *mux.Listener {
	// Export the series before the first refusal.
	p.metrics.refused.WithLabelValues(port, mux.Undecided, mux.ReasonTooMany)
	o.Refused = func(r mux.Report) { p.noteRefusal(port, r) }
	o.Presented = p.tls.clients.presented
	d := mux.Open(l, protocols, o)
	p.metrics.connections.opened(port, d)
	return d
}

// connectionKind returns the name of a connection kind for logs and metrics.
func connectionKind(kind string) string {
	switch kind {
	case link.Magic:
		return "link"
	case wire.PipeMagic:
		return "pipe"
	case relay.Magic:
		return "relay"
	case relay.NodeMagic:
		return "node-relay"
	}
	return strings.TrimSpace(kind) // an HTTP method, such as "GET "
}

// connections exports the number of open connections on each port.
type connections struct {
	mu    sync.Mutex
	ports map[string]*mux.Listener
}

func (c *connections) opened(port string, l *mux.Listener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ports[port] = l
}

var connectionsDesc = prometheus.NewDesc("kvd_connections",
	"Open connections to this node, by port, kind (calls means gRPC or HTTP) and use of TLS.",
	[]string{"port", "kind", "tls"}, nil)

// Describe implements prometheus.Collector.
func (c *connections) Describe(out chan<- *prometheus.Desc) { out <- connectionsDesc }

// Collect implements prometheus.Collector.
func (c *connections) Collect(out chan<- prometheus.Metric) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for port, l := range c.ports {
		all, encrypted := l.Counts()
		for kind, n := range all {
			out <- prometheus.MustNewConstMetric(connectionsDesc, prometheus.GaugeValue, float64(n-encrypted[kind]),
				port, connectionKind(kind), "no")
		}
		for kind, n := range encrypted {
			out <- prometheus.MustNewConstMetric(connectionsDesc, prometheus.GaugeValue, float64(n), port,
				connectionKind(kind), "yes")
		}
	}
}
