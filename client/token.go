package client

import (
	"context"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// WithToken makes the client the user for whom Admin.NewToken, or `kvcli user token`, has made a token. It counts instead of a
// certificate. user may be empty; if it is not, it must be the token's. A token is never sent over a plain connection, so Open
// fails without WithCerts or WithTLS.
func WithToken(user, token string) Option {
	return func(s *settings) { s.token = &userToken{user, token} }
}

// userToken is the credentials.PerRPCCredentials of a client with a token.
type userToken struct{ user, token string }

// configure has a router show the token, if there is one.
func (t *userToken) configure(c *router.Config) *kv.Error {
	if t == nil {
		return nil
	}
	if c.Certs == nil {
		return kv.Errorf(kv.Invalid, "a token is never sent over a plain connection: name the folder with the cluster's ca.crt, by --certs or client.WithCerts")
	}
	c.FirstBatch, c.PerCall = wire.AppendToken(wire.AppendHead(nil, 0), t.user, t.token), t
	return wire.CheckToken(t.user, t.token)
}

// GetRequestMetadata is the header of each call.
func (t *userToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{wire.TokenHeader: wire.Authorization(t.user, t.token)}, nil
}

// RequireTransportSecurity has gRPC keep the token from plain connections, too.
func (*userToken) RequireTransportSecurity() bool { return true }
