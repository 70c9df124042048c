package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// ServerCredentials returns credentials for a gRPC server whose listener has already performed the
// TLS handshakes. They only expose the TLS state to PeerOfCall: they perform no handshake and
// reject no connection.
func ServerCredentials() credentials.TransportCredentials {
	return serverCredentials{insecure.NewCredentials()}
}

type serverCredentials struct {
	credentials.TransportCredentials // handles unencrypted connections
}

// ServerHandshake returns c unchanged, with its TLS state if it is encrypted.
func (s serverCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if t, ok := c.(interface{ ConnectionState() tls.ConnectionState }); ok {
		return c, authInfo(t.ConnectionState()), nil
	}
	return s.TransportCredentials.ServerHandshake(c)
}

// Clone returns s, which is immutable.
func (s serverCredentials) Clone() credentials.TransportCredentials { return s }

func authInfo(s tls.ConnectionState) credentials.AuthInfo {
	return credentials.TLSInfo{
		State: s, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}
}

// Credentials returns gRPC client credentials for address. gRPC keeps only the text of an error, so
// the optional callback note receives each Mismatch. It receives nil when a handshake ends without
// a Mismatch.
func (d *Dialer) Credentials(address string, note func(*Mismatch)) credentials.TransportCredentials {
	if d == nil {
		return insecure.NewCredentials()
	}
	return &clientCredentials{insecure.NewCredentials(), d, address, note}
}

type clientCredentials struct {
	credentials.TransportCredentials // handles unencrypted connections
	dialer                           *Dialer
	address                          string
	note                             func(*Mismatch)
}

// ClientHandshake performs the TLS handshake for gRPC. If the peer does not speak TLS and the
// Dialer allows it, it falls back to a plain connection.
func (c *clientCredentials) ClientHandshake(
	ctx context.Context, authority string, plain net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	if c.dialer.uses(PlainOnly, c.address) {
		_ = c.explain(nil) // clears an earlier Mismatch
		return c.TransportCredentials.ClientHandshake(ctx, authority, plain)
	}
	conn, err := c.dialer.handshake(ctx, plain, c.address, []string{ProtocolGRPC})
	if c.dialer.fallsBack(c.address, err) {
		return c.fallBack(ctx, authority)
	}
	if err := c.explain(err); err != nil {
		return nil, nil, err
	}
	conn.firstError = c.explain
	return conn, authInfo(conn.ConnectionState()), nil
}

func (c *clientCredentials) explain(err error) error {
	err = explain(c.address, err)
	if c.note != nil {
		m, _ := errors.AsType[*Mismatch](err)
		c.note(m)
	}
	return err
}

func (c *clientCredentials) fallBack(ctx context.Context, authority string) (net.Conn, credentials.AuthInfo, error) {
	connect := c.dialer.reconnect
	if connect == nil {
		connect = TCP
	}
	plain, err := connect(ctx, c.address)
	if err != nil {
		return nil, nil, err
	}
	// When its connect timeout expires, gRPC closes only the connection that it opened itself, so
	// close this one here.
	context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			_ = plain.Close()
		}
	})
	return c.TransportCredentials.ClientHandshake(ctx, authority, plain)
}

// Info implements credentials.TransportCredentials. gRPC derives the scheme and authority of calls
// from it, and proxies route by these.
func (c *clientCredentials) Info() credentials.ProtocolInfo {
	return credentials.NewTLS(&tls.Config{ServerName: c.dialer.serverName}).Info()
}

// Clone returns c, which is immutable.
func (c *clientCredentials) Clone() credentials.TransportCredentials { return c }
