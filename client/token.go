package client

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// WithToken authenticates the client with a token from Admin.NewToken or `kvcli user token`. The
// token takes precedence over a client certificate. user must be empty or the token's user. A token
// is never sent over a plaintext connection, so Open fails without WithCerts or WithTLS.
func WithToken(user, token string) Option {
	return func(s *settings) { s.token = &userToken{user: user, token: token} }
}

// WithTokenFile is like WithToken, with the token in a file. White space around the token is ignored.
// To rotate the token, write the new one to the file and then revoke the old one: the client reads the
// file again whenever it connects or is denied. It keeps the last token while the file is missing or
// malformed. A pipe is read only once.
func WithTokenFile(user, path string) Option {
	return func(s *settings) { s.token = &userToken{user: user, file: &path} }
}

// userToken implements credentials.PerRPCCredentials for a client with a token.
type userToken struct {
	user string
	file *string // nil if the token never changes

	mu    sync.Mutex
	token string
}

// configure makes a router present the token. t may be nil.
func (t *userToken) configure(c *router.Config) *kv.Error {
	if t == nil {
		return nil
	}
	if c.Certs == nil {
		return kv.Errorf(kv.Invalid,
			"a token is never sent over a plain connection: pass the directory with the cluster's ca.crt to --certs or client.WithCerts, or add certs=DIR to the target")
	}
	c.Token = t
	if t.file == nil {
		return wire.CheckToken(t.user, t.token)
	}
	if abs, err := filepath.Abs(*t.file); err == nil && *t.file != "" { // the working directory may change
		t.file = &abs
	}
	return t.load()
}

// load reads the token from its file. Its errors omit the path, because the user may have passed the
// token itself by mistake.
func (t *userToken) load() *kv.Error {
	const bytesMax = 4 << 10 // larger than any token
	var text []byte
	f, err := os.Open(*t.file)
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, bytesMax))
	}
	if err != nil {
		return kv.Errorf(kv.Invalid, "the token file cannot be read: %v", errors.Unwrap(err))
	}
	token := strings.TrimSpace(string(text))
	if err := wire.CheckToken(t.user, token); err != nil {
		return kv.Errorf(kv.Invalid, "the token file cannot be used: %s", err.Quote())
	}
	t.token = token
	return nil
}

// current returns the token to present now.
func (t *userToken) current() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.file != nil {
		if info, err := os.Stat(*t.file); err == nil && info.Mode().IsRegular() {
			_ = t.load() // the file may be in the middle of a rotation
		}
	}
	return t.token
}

// FirstBatch returns the message that authenticates a new pipe connection.
func (t *userToken) FirstBatch() []byte {
	return wire.AppendToken(wire.AppendHead(nil, 0), t.user, t.current())
}

// GetRequestMetadata returns the authorization header for each call.
func (t *userToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{wire.TokenHeader: wire.Authorization(t.user, t.current())}, nil
}

// RequireTransportSecurity keeps gRPC from sending the token over a plaintext connection.
func (*userToken) RequireTransportSecurity() bool { return true }
