package certs

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
)

// Dialer encrypts the connections that a node or client opens. A nil Dialer leaves them plain.
type Dialer struct {
	config     func() *tls.Config // a new one each time
	serverName string             // that the owner of a tls.Config has set
	node       bool
	orPlain    bool
}

// NodeDialer shows a node's newest certificate. With orPlain it goes on without TLS where the other side speaks none, but never after a
// certificate was refused.
func (f *Folder) NodeDialer(orPlain bool) *Dialer {
	return &Dialer{config: f.clientConfig, node: true, orPlain: orPlain}
}

// ClientDialer reads the folder again before each handshake, which costs far more than that. warn hears of files that cannot be used.
func (f *Folder) ClientDialer(warn func(error)) *Dialer {
	return &Dialer{config: func() *tls.Config {
		if _, err := f.Reload(); err != nil {
			warn(err)
		}
		return f.clientConfig()
	}}
}

// DialerOf encrypts as a configuration says; nil for nil.
func DialerOf(c *tls.Config) *Dialer {
	if c == nil {
		return nil
	}
	return &Dialer{config: c.Clone, serverName: c.ServerName}
}

func (f *Folder) clientConfig() *tls.Config {
	id := f.current.Load()
	return &tls.Config{
		RootCAs: id.roots, ServerName: NodeName, MinVersion: tls.VersionTLS13,
		// It is shown even to a node that names other CAs: a refusal says more than being taken for nobody.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &id.own, nil },
	}
}

// Connect opens a plain connection.
type Connect func(ctx context.Context, address string) (net.Conn, error)

// TCP is the usual Connect.
func TCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Dial opens a connection and offers some protocols. It is a *Conn if it is encrypted. The error, or that of the first Read, may be a *Mismatch.
func (d *Dialer) Dial(ctx context.Context, connect Connect, address string, protocols ...string) (net.Conn, error) {
	plain, err := connect(ctx, address)
	if err != nil || d == nil {
		return plain, err
	}
	c, err := d.handshake(ctx, plain, address, protocols)
	switch {
	case err == nil:
		return c, nil
	case d.fallsBack(err):
		return connect(ctx, address)
	}
	return nil, explain(address, err)
}

func (d *Dialer) fallsBack(err error) bool { return d.orPlain && speaksNoTLS(err) }

// handshake closes the connection if it fails.
func (d *Dialer) handshake(ctx context.Context, plain net.Conn, address string, protocols []string) (*Conn, error) {
	config := d.config()
	config.NextProtos, config.DynamicRecordSizingDisabled = slices.Concat(protocols, config.NextProtos), true
	if d.node {
		config.NextProtos = append(config.NextProtos, NodeName) // see Acceptor
	}
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(address) // it was connected to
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
