package host

import (
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/proto/wire"
)

// shares are how many of the files that the process may open each use of them can take.
type fileShares struct {
	engine    int // tables of the engine
	clients   int // connections of clients
	undecided int // connections that have said nothing yet, and as many that are refused
	spare     int // connections of other nodes with gRPC, when clients have all of theirs
	links     int // connections of other nodes without gRPC
	admin     int // connections to the admin port
}

// shareOut sees to other nodes first: a cluster may have 190 of them where a process may open 1024 files. Clients get
// what is left, but for a sixth or more of what the engine does not take: that is for the log and for connections to
// other nodes.
func divideFiles(files int) fileShares {
	const linksWanted = 256
	engine := min(max(files/4, 100), 1000)
	rest := max(files-engine, 0)
	s := fileShares{
		engine:    engine,
		undecided: min(max(rest/12, 8), 4096),
		spare:     min(max(rest/32, 4), 64),
		links:     max(min(rest/4, max(rest/16, linksWanted), link.ConnsMax), 8),
		admin:     min(max(rest/32, 4), 1024),
	}
	// Besides those undecided, as many may be hearing why they are refused; on the admin port too.
	s.clients = max(rest-rest/6-2*s.undecided-s.spare-s.links-3*s.admin, 8)
	return s
}

// filesMax is how many files the process may open.
func filesMax() int {
	const most = 1 << 20 // more makes no difference
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return most
	}
	return int(min(uint64(limit.Cur), most))
}

// among is what each of so many ports for clients has of them.
func (s fileShares) perPort(ports int) fileShares {
	s.clients, s.undecided = max(s.clients/ports, 1), max(s.undecided/ports, 1)
	return s
}

// openPort lets other nodes and clients in.
func (h *Host) openPort(protocols mux.Protocols) *mux.Listener {
	s := divideFiles(filesMax()).perPort(1 + h.options.Limits.Ports)
	protocols[link.Magic] = mux.Protocol{Serve: h.serveLink, ConnsMax: s.links, NodesOnly: true, Refuse: link.Refuse}
	o := h.clientPortOptions(s)
	o.SpareMax, o.ALPN = s.spare, []string{certs.ProtocolKVD, certs.ProtocolGRPC}
	return h.open("listen", h.net.listener, protocols, o)
}

// OpenPort lets clients in on a port of their own, one of Limits.Ports. Its name is for people, and no other port's; one that was closed may be
// opened again. Whoever calls it closes the listener.
func (h *Host) OpenPort(name string, l net.Listener, protocols mux.Protocols) *mux.Listener {
	o := h.clientPortOptions(divideFiles(filesMax()).perPort(1 + h.options.Limits.Ports))
	o.SpareMax, o.ALPN = -1, []string{certs.ProtocolHTTP1, certs.ProtocolGRPC} // curl offers both, gRPC only its own
	return h.open(name, l, protocols, o)
}

func (h *Host) clientPortOptions(s fileShares) mux.Options {
	const anonymousMax = 1024
	o := mux.Options{ClientsMax: s.clients, UndecidedMax: s.undecided, SilenceMax: mux.ClientSilenceMax, EncryptedOnly: !h.options.Network.acceptsPlaintext()}
	if h.HasCerts() {
		o.Knows, o.AnonymousMax = h.knows, min(s.undecided, anonymousMax)
		o.ClientsMax = max(s.clients-o.AnonymousMax, (s.clients+1)/2)
	}
	return o
}

// knows reports whether a connection gets a client's place. Until the node has received the users,
// any verified certificate does: closing those connections would only repeat their handshakes.
// Their calls are checked all the same.
func (h *Host) knows(p certs.Peer) bool {
	return h.guard.Knows(p) || p.Name != "" && h.Policy() == nil
}

// openAdminPort lets in whoever asks over HTTP. Probes and collectors of metrics need no TLS, so each handler sees to what it requires.
func (h *Host) openAdminPort(l net.Listener) *mux.Listener {
	s := divideFiles(filesMax())
	return h.open("admin", l, nil, mux.Options{
		CallsMax: s.admin, UndecidedMax: s.admin, SpareMax: -1, Refuse: mux.RefuseHTTP(http.StatusServiceUnavailable), ALPN: []string{certs.ProtocolHTTP1},
	})
}

// open listens on a port whose connections are counted.
func (h *Host) open(port string, l net.Listener, protocols mux.Protocols, o mux.Options) *mux.Listener {
	h.metrics.refused.WithLabelValues(port, mux.Undecided, mux.ReasonTooMany) // the metric is there before anything is refused
	o.TLS, o.Refused = h.net.acceptor, func(r mux.Report) { h.noteRefusal(port, r) }
	d := mux.OpenWith(l, protocols, o)
	h.metrics.connections.opened(port, d)
	return d
}

// connectionKind is the name of a kind of connections for people.
func connectionKind(kind string) string {
	switch kind {
	case link.Magic:
		return "link"
	case wire.PipeMagic:
		return "pipe"
	}
	return strings.TrimSpace(kind) // of a port of HTTP
}

// connections tells /metrics who is there.
type connections struct {
	mu    sync.Mutex
	ports map[string]*mux.Listener
}

func (c *connections) opened(port string, l *mux.Listener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ports[port] = l
}

var connectionsDesc = prometheus.NewDesc("kvd_connections", "Open connections to this node, by port, by what they speak (calls are gRPC or HTTP), and by whether they are encrypted.", []string{"port", "kind", "tls"}, nil)

// Describe implements prometheus.Collector.
func (c *connections) Describe(out chan<- *prometheus.Desc) { out <- connectionsDesc }

// Collect implements prometheus.Collector.
func (c *connections) Collect(out chan<- prometheus.Metric) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for port, l := range c.ports {
		all, encrypted := l.Counts()
		for kind, n := range all {
			out <- prometheus.MustNewConstMetric(connectionsDesc, prometheus.GaugeValue, float64(n-encrypted[kind]), port, connectionKind(kind), "no")
		}
		for kind, n := range encrypted {
			out <- prometheus.MustNewConstMetric(connectionsDesc, prometheus.GaugeValue, float64(n), port, connectionKind(kind), "yes")
		}
	}
}
