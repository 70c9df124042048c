package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// ServerCredentials make PeerOfCall work in a gRPC server whose listener has made the handshakes. They make none, and refuse nobody.
func ServerCredentials() credentials.TransportCredentials {
	return serverCredentials{insecure.NewCredentials()}
}

type serverCredentials struct {
	credentials.TransportCredentials // for plain connections
}

// ServerHandshake implements credentials.TransportCredentials.
func (s serverCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if t, ok := c.(interface{ ConnectionState() tls.ConnectionState }); ok {
		return c, authInfo(t.ConnectionState()), nil
	}
	return s.TransportCredentials.ServerHandshake(c)
}

// Clone implements credentials.TransportCredentials.
func (s serverCredentials) Clone() credentials.TransportCredentials { return s }

func authInfo(s tls.ConnectionState) credentials.AuthInfo {
	return credentials.TLSInfo{State: s, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}
}

// Credentials are for a gRPC client of an address. gRPC keeps only the text of errors, so note, if it is not nil, hears
// of each Mismatch, and hears nil when a handshake ends otherwise.
func (d *Dialer) Credentials(address string, note func(*Mismatch)) credentials.TransportCredentials {
	if d == nil {
		return insecure.NewCredentials()
	}
	return &clientCredentials{insecure.NewCredentials(), d, address, note}
}

type clientCredentials struct {
	credentials.TransportCredentials // for plain connections
	dialer                           *Dialer
	address                          string
	note                             func(*Mismatch)
}

// ClientHandshake implements credentials.TransportCredentials.
func (c *clientCredentials) ClientHandshake(ctx context.Context, authority string, plain net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, err := c.dialer.handshake(ctx, plain, c.address, []string{ProtocolGRPC})
	if c.dialer.fallsBack(err) {
		return c.fallBack(ctx, authority)
	}
	if err := c.explain(err); err != nil {
		return nil, nil, err
	}
	conn.firstError = c.explain
	return conn, authInfo(conn.ConnectionState()), nil
}

func (c *clientCredentials) explain(err error) error {
	if err = explain(c.address, err); c.note != nil {
		m, _ := errors.AsType[*Mismatch](err)
		c.note(m)
	}
	return err
}

func (c *clientCredentials) fallBack(ctx context.Context, authority string) (net.Conn, credentials.AuthInfo, error) {
	plain, err := TCP(ctx, c.address)
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(ctx, func() { // when its time to connect is over, gRPC closes only the connection that it has opened itself
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			_ = plain.Close()
		}
	})
	return c.TransportCredentials.ClientHandshake(ctx, authority, plain)
}

// Info implements credentials.TransportCredentials. From it gRPC takes the scheme and the authority of calls, by which proxies route.
func (c *clientCredentials) Info() credentials.ProtocolInfo {
	return credentials.NewTLS(&tls.Config{ServerName: c.dialer.serverName}).Info()
}

// Clone implements credentials.TransportCredentials.
func (c *clientCredentials) Clone() credentials.TransportCredentials { return c }
