package port

import (
	"context"
	"io/fs"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/kvd-db/kvd/internal/host"
	names "github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// Socket is an address on which a Port listens.
type Socket struct {
	Network string // "tcp" or "unix"
	Address string
	// TLS accepts connections with Options.Certs, and Plain accepts unencrypted ones. If neither is
	// set, the socket has the node's certificates and rules.
	TLS, Plain bool
}

// socket is a Socket that is bound.
type socket struct {
	Socket
	net.Listener
}

func listenOnAll(all []Socket) (bound []socket, _ error) {
	for _, s := range all {
		l, err := s.listen(s.Address)
		if err != nil {
			return bound, kv.Errorf(kv.Unavailable, "cannot listen on %s: %v: stop the process that uses the address, or change %s", s.Address, err, s.flag())
		}
		bound = append(bound, socket{s, l})
	}
	return bound, nil
}

func (s Socket) ownRules() bool { return s.TLS || s.Plain }

func (s Socket) flag() string {
	if s.ownRules() {
		return "the listen URL"
	}
	return "--etcd-listen"
}

// listen replaces the file of a Unix socket that a killed process has left behind.
func (s Socket) listen(address string) (net.Listener, error) {
	if s.Network == "tcp" {
		return names.Listen(address)
	}
	if s.Network == "unix" {
		if info, err := os.Lstat(address); err == nil && info.Mode().Type() == fs.ModeSocket {
			if c, err := net.Dial("unix", address); err == nil {
				_ = c.Close()
			} else {
				_ = os.Remove(address) // if this fails, so does Listen
			}
		}
	}
	return net.Listen(s.Network, address)
}

// open starts accepting connections on l, which is bound to the socket's address.
func (p *Port) open(n Node, s Socket, l net.Listener, protocols mux.Protocols) net.Listener {
	name := "etcd " + l.Addr().String()
	var own *host.PortSecurity
	switch {
	case s.ownRules():
		own = &host.PortSecurity{Plain: s.Plain}
		if s.TLS {
			own.TLS = p.acceptor
		}
	case p.opts.Anonymous:
		own = n.Host.Security()
	}
	return n.Host.OpenPort(name, l, protocols, own)
}

// url returns the URL at which clients can reach the first socket. If that socket listens on all
// interfaces, the host part is taken from the node's own address.
func (p *Port) url(n Node) string {
	s, secure := p.sockets[0], ""
	if s.TLS || !s.ownRules() && n.Host.HasCerts() {
		secure = "s"
	}
	if s.Network == "unix" {
		return "unix" + secure + "://" + s.Address
	}
	return "http" + secure + "://" + p.advertisedAddress(n.Host.Address())
}

// advertisedAddress returns the host and port of url.
func (p *Port) advertisedAddress(node string) string {
	given, _, _ := net.SplitHostPort(p.sockets[0].Address)
	host, port, _ := net.SplitHostPort(p.sockets[0].Addr().String())
	if ip := net.ParseIP(given); given == "" || ip != nil && ip.IsUnspecified() {
		host, _, _ = net.SplitHostPort(node)
	} else if ip == nil {
		host = given
	}
	return net.JoinHostPort(host, port)
}

// serveMonitoring serves the metrics and the health checks on the monitoring sockets, until ctx is
// done.
func (p *Port) serveMonitoring(ctx context.Context, n Node) {
	const timeout = 30 * time.Second // as on the client ports
	s := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if h := p.monitor.Load(); h != nil {
				(*h).ServeHTTP(w, r)
				return
			}
			http.Error(w, "the member is waiting for its cluster", http.StatusServiceUnavailable)
		}),
		ReadTimeout: timeout, WriteTimeout: timeout, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
	}
	for _, m := range p.monitoring {
		l := p.open(n, m.Socket, m.Listener, nil)
		p.group.Go(func() { _ = s.Serve(l) }) // closes l when it returns
	}
	<-ctx.Done()
	_ = s.Close() // aborts the requests in flight
}
