package router

import (
	"bytes"
	"errors"

	"google.golang.org/grpc/credentials"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// Token authenticates a client. Its metadata accompanies every gRPC call.
type Token interface {
	credentials.PerRPCCredentials
	// FirstBatch returns the first message of a new encrypted pipe connection. It may change.
	FirstBatch() []byte
}

// firstBatch returns the client's current credentials for a pipe connection, or nil if it has none.
func (c *Config) firstBatch() []byte {
	if c.Token == nil {
		return nil
	}
	return c.Token.FirstBatch()
}

// retryIfRotated makes a denial retryable if the credentials have changed since the stream was opened.
// It then returns the error that closes the stream, because a node authenticates a stream only once.
func (l *link) retryIfRotated(d *delivery) *kv.Error {
	if d.how != errored || l.presented == nil || wire.DecodeError(d.body).Kind != kv.Denied ||
		bytes.Equal(l.presented, l.router.config.firstBatch()) {
		return nil
	}
	// A denied request was not executed, so even a write may be sent again.
	*d = delivery{how: refused, err: kv.Errorf(kv.Unavailable, "reconnecting to %s with a new token", l.address)}
	return d.err
}

// rejectsCredentials reports whether a dial failed because of a token or a certificate.
func rejectsCredentials(err error) bool {
	_, mismatched := errors.AsType[*certs.Mismatch](err)
	return mismatched || kv.KindOf(err) == kv.Denied
}
