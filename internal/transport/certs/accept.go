package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// ALPN protocol names.
const (
	ProtocolKVD   = "kvd" // pipe connections and peer links
	ProtocolGRPC  = "h2"
	ProtocolHTTP1 = "http/1.1"
)

// IsHello reports whether the first bytes of a connection start a TLS handshake.
func IsHello(first []byte) bool { return len(first) >= 2 && first[0] == 0x16 && first[1] == 3 }

// Acceptor performs the server side of TLS handshakes for all ports of a node.
//
// A handshake must hold a slot while it computes, and releases the slot while it waits for the
// network. A burst of clients therefore leaves CPU time for the event loops, and a stalled client
// does not block other clients. Peers that claim to be nodes wait in a separate queue. That claim
// is not verified, and grants nothing else.
type Acceptor struct {
	folder         *Folder
	clients, nodes slots

	mu       sync.Mutex
	starting chan struct{} // closed when the node has started; nil without a call of Starting
	turn     time.Time     // when the next client may begin its handshake while the node is starting
}

// While a node starts, it admits startingBurst handshakes of clients at once, and then one every
// startingEvery. A few clients are not delayed. During a crowd, an operator's kvcli waits in the same
// queue, but the admin port does not.
const (
	startingBurst = 8
	startingEvery = 250 * time.Millisecond
)

// Starting slows down the handshakes on the node's own port until started is called. After an outage,
// all clients reconnect at once. They cannot be served yet, and would take the CPU time that the node
// needs for its recovery. Other nodes and other ports are not affected.
func (a *Acceptor) Starting() (started func()) {
	if a == nil {
		return func() {}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	done := make(chan struct{})
	a.starting = done
	return sync.OnceFunc(func() { close(done) })
}

// awaitTurn delays a client's handshake as Starting describes.
//
// Each handshake moves a.turn forward by startingEvery. After a quiet period it counts as at most
// startingBurst-1 steps in the past, so that only a burst of that size passes without a wait.
func (a *Acceptor) awaitTurn(ended <-chan struct{}) {
	a.mu.Lock()
	starting, wait := a.starting, max(time.Until(a.turn), -(startingBurst-1)*startingEvery)
	a.turn = time.Now().Add(min(wait+startingEvery, time.Minute))
	a.mu.Unlock()
	if starting == nil {
		return
	}
	select {
	case <-starting:
	case <-ended:
	case <-time.After(wait):
	}
}

// NewAcceptor returns an Acceptor that presents the node certificate in f.
func NewAcceptor(f *Folder) *Acceptor {
	return &Acceptor{folder: f, clients: slots{free: max(runtime.GOMAXPROCS(0)/2, 1)}, nodes: slots{free: 1}}
}

// Accept performs the handshake on a connection from which the bytes first have already been read.
// It negotiates the first of protocols that the client supports. It stops waiting for a slot at the
// deadline or when ended is closed. The caller must close the connection.
func (a *Acceptor) Accept(
	plain net.Conn, first []byte, protocols []string, deadline time.Time, ended <-chan struct{},
) (*Conn, error) {
	gate := &gatedConn{Conn: plain, deadline: deadline, ended: ended}
	defer gate.release()
	c, id := newConn(plain), a.folder.current.Load()
	c.socket.Conn = gate
	c.socket.unread = first
	c.tls = tls.Server(&c.socket,
		&tls.Config{SessionTicketsDisabled: true, GetConfigForClient: func(
			hello *tls.ClientHelloInfo,
		) (*tls.Config, error) {
			c.http1 = slices.Contains(hello.SupportedProtos, ProtocolHTTP1)
			gate.slots = &a.clients
			// Only the node's own port offers ProtocolKVD, so other ports never wait for a turn.
			if slices.Contains(hello.SupportedProtos, NodeName) {
				gate.slots = &a.nodes
			} else if slices.Contains(protocols, ProtocolKVD) {
				a.awaitTurn(ended)
			}
			return id.serverConfig(protocols), gate.acquire(false)
		}})
	if err := c.tls.Handshake(); err != nil {
		return nil, err
	}
	c.socket.Conn = plain
	if f := id.foreign; f != nil {
		gate.release() // checkSource may wait for DNS
		if f.CheckSource {
			if err := checkSource(c.ConnectionState(), plain.RemoteAddr(), deadline); err != nil {
				return nil, err
			}
		}
		c.vouched = f.vouch(c.ConnectionState())
	}
	return c, nil
}

func (id *identity) serverConfig(protocols []string) *tls.Config {
	if id.foreign != nil {
		return id.foreignServerConfig(protocols)
	}
	return &tls.Config{
		Certificates: []tls.Certificate{id.own}, NextProtos: protocols,
		ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: id.clientCAs, VerifyConnection: id.checkIssuer,
		MinVersion: tls.VersionTLS12, CipherSuites: suitesOfTLS12,
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
}

// suitesOfTLS12 lists the TLS 1.2 cipher suites that HTTP/2 allows.
var suitesOfTLS12 = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// checkIssuer rejects a node or admin certificate that was not issued by one of the cluster's own
// CAs. These two identities have full access without a grant.
func (id *identity) checkIssuer(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 {
		return nil
	}
	leaf := s.PeerCertificates[0]
	ours := func(path []*x509.Certificate) bool { return slices.ContainsFunc(id.cas, path[len(path)-1].Equal) }
	if !isNode(leaf) && leaf.Subject.CommonName != kv.UserAdmin || slices.ContainsFunc(s.VerifiedChains, ours) {
		return nil
	}
	return &tls.CertificateVerificationError{
		UnverifiedCertificates: s.PeerCertificates,
		Err:                    fmt.Errorf("a CA in %s cannot issue certificates for nodes or for the user %s: use a certificate issued by the cluster's own CA", ClientCAFile, kv.UserAdmin),
	}
}

// gatedConn wraps a connection during its handshake. It releases its slot around every read and
// write, because these may block on the network.
type gatedConn struct {
	net.Conn
	ended    <-chan struct{}
	deadline time.Time
	slots    *slots // nil until the ClientHello has arrived
	held     bool
}

func (g *gatedConn) acquire(started bool) error {
	if g.slots == nil {
		return nil
	}
	err := g.slots.acquire(started, g.deadline, g.ended)
	g.held = err == nil
	return err
}

func (g *gatedConn) release() {
	if g.held {
		g.held = false
		g.slots.release()
	}
}

func (g *gatedConn) Read(b []byte) (int, error) { return g.withoutSlot(g.Conn.Read, b) }

func (g *gatedConn) Write(b []byte) (int, error) { return g.withoutSlot(g.Conn.Write, b) }

func (g *gatedConn) withoutSlot(io func([]byte) (int, error), b []byte) (int, error) {
	g.release()
	n, err := io(b)
	if err == nil {
		err = g.acquire(true)
	}
	return n, err
}
