package client

import (
	"context"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// WithToken authenticates the client with a token from Admin.NewToken or `kvcli user token`. The
// token takes precedence over a client certificate. user must be empty or the token's user. A token
// is never sent over a plaintext connection, so Open fails without WithCerts or WithTLS.
func WithToken(user, token string) Option {
	return func(s *settings) { s.token = &userToken{user, token} }
}

// userToken implements credentials.PerRPCCredentials for a client with a token.
type userToken struct{ user, token string }

// configure makes a router present the token. t may be nil.
func (t *userToken) configure(c *router.Config) *kv.Error {
	if t == nil {
		return nil
	}
	if c.Certs == nil {
		return kv.Errorf(kv.Invalid, "a token is never sent over a plain connection: pass the directory with the cluster's ca.crt to --certs or client.WithCerts")
	}
	c.FirstBatch, c.PerCall = wire.AppendToken(wire.AppendHead(nil, 0), t.user, t.token), t
	return wire.CheckToken(t.user, t.token)
}

// GetRequestMetadata returns the authorization header for each call.
func (t *userToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{wire.TokenHeader: wire.Authorization(t.user, t.token)}, nil
}

// RequireTransportSecurity keeps gRPC from sending the token over a plaintext connection.
func (*userToken) RequireTransportSecurity() bool { return true }
