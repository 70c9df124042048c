package certs

import (
	"context"
	"crypto/tls"
	"net"
	"slices"

	"github.com/kvd-db/kvd/internal/transport/dial"
)

// Dialer encrypts the outgoing connections of a node or client. A nil Dialer leaves them
// unencrypted.
type Dialer struct {
	config     func() *tls.Config // returns a new Config on each call
	serverName string             // ServerName of a caller-supplied tls.Config
	node       bool
	security   func(address string) Security // nil means TLSOnly
	reconnect  Connect                       // see Through; nil means TCP
}

// Security says whether a connection to another node uses TLS.
type Security int

// The values of Security.
const (
	TLSOnly    Security = iota
	TLSOrPlain          // plaintext if the peer does not speak TLS
	PlainOnly
)

// NodeDialer returns a Dialer that presents the node's current certificate, and calls security for
// each connection. Nil stands for TLSOnly. The Dialer never falls back to a plain connection after
// a certificate was rejected.
func (f *Folder) NodeDialer(security func(address string) Security) *Dialer {
	return &Dialer{config: f.clientConfig, node: true, security: security}
}

// ClientDialer returns a Dialer that reloads the directory before each handshake, which is cheap
// compared with the handshake. It calls warn if the files cannot be used.
func (f *Folder) ClientDialer(warn func(error)) *Dialer {
	return &Dialer{config: func() *tls.Config {
		if _, err := f.Reload(); err != nil {
			warn(err)
		}
		return f.clientConfig()
	}}
}

// DialerOf returns a Dialer that uses c, or nil if c is nil.
func DialerOf(c *tls.Config) *Dialer {
	if c == nil {
		return nil
	}
	return &Dialer{config: c.Clone, serverName: c.ServerName}
}

// Through returns a copy of d whose gRPC credentials use connect when they fall back to a plain
// connection. It should be the function with which gRPC opens its connections.
func (d *Dialer) Through(connect Connect) *Dialer {
	if d == nil {
		return nil
	}
	through := *d
	through.reconnect = connect
	return &through
}

func (f *Folder) clientConfig() *tls.Config {
	id := f.current.Load()
	if id.foreign != nil {
		return id.foreignClientConfig()
	}
	return &tls.Config{
		RootCAs: id.roots, ServerName: NodeName, MinVersion: tls.VersionTLS13,
		// Present the certificate even if the node lists other CAs. A rejection is easier to
		// diagnose than being treated as anonymous.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &id.own, nil },
	}
}

// Connect is a function that opens a plain connection.
type Connect func(ctx context.Context, address string) (net.Conn, error)

// TCP opens a TCP connection. It is the default Connect.
func TCP(ctx context.Context, address string) (net.Conn, error) {
	return dial.TCP(ctx, address, 0)
}

// Dial opens a connection and offers the given ALPN protocols. An encrypted connection is a *Conn.
// The error of Dial, or of the first Read, may be a *Mismatch.
func (d *Dialer) Dial(ctx context.Context, connect Connect, address string, protocols ...string) (net.Conn, error) {
	plain, err := connect(ctx, address)
	if err != nil || d == nil || d.uses(PlainOnly, address) {
		return plain, err
	}
	c, err := d.handshake(ctx, plain, address, protocols)
	switch {
	case err == nil:
		return c, nil
	case d.fallsBack(address, err):
		return connect(ctx, address)
	}
	return nil, explain(address, err)
}

func (d *Dialer) uses(s Security, address string) bool {
	return d.security != nil && d.security(address) == s
}

func (d *Dialer) fallsBack(address string, err error) bool {
	return speaksNoTLS(err) && d.uses(TLSOrPlain, address)
}

// handshake performs the client side of the handshake, and closes the connection on failure.
func (d *Dialer) handshake(ctx context.Context, plain net.Conn, address string, protocols []string) (*Conn, error) {
	config := d.config()
	config.NextProtos = slices.Concat(protocols, config.NextProtos)
	config.DynamicRecordSizingDisabled = true
	if d.node {
		// Makes the server queue this handshake with those of nodes.
		config.NextProtos = append(config.NextProtos, NodeName)
	}
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(address) // valid, because dialing it succeeded
	}
	c := newConn(plain)
	c.tls = tls.Client(&c.socket, config)
	if err := c.tls.HandshakeContext(ctx); err != nil {
		_ = plain.Close()
		return nil, err
	}
	c.firstError = func(err error) error { return explain(address, err) }
	return c, nil
}
