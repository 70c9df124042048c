package client

import (
	"context"
	"log/slog"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// OpenEmbedded calls start, and returns a client that owns the started node. start receives the logger
// in opts, or nil.
func (internal) OpenEmbedded(
	ctx context.Context, opts []Option, start func(*slog.Logger) (*router.Embedded, error),
) (*Client, error) {
	var given settings
	for _, o := range opts {
		o(&given)
	}
	n, err := start(given.log)
	if err != nil {
		return nil, typed(kv.AsError(err))
	}
	defaults := []Option{func(s *settings) { s.node = n }, WithClusterID(n.Cluster)}
	if n.Certs != "" {
		defaults = append(defaults, WithCerts(n.Certs))
	}
	c, err := Open(ctx, n.Address, append(defaults, opts...)...)
	if err != nil {
		_ = n.Close() // the first error is the one to report
		return nil, err
	}
	context.AfterFunc(n.Life, func() { c.leases.loseAll(ErrLeaseLost) })
	return c.In(n.Keyspace), nil
}

// closeNode stops the node that the client owns, if any.
func (s *shared) closeNode() error {
	if s.node == nil {
		return nil
	}
	return typed(kv.AsError(s.node.Close()))
}
