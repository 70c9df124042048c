package client

import (
	"context"
	"log/slog"

	"github.com/kvd-db/kvd/internal/nodeonly"
	"github.com/kvd-db/kvd/kv"
)

func init() { nodeonly.OpenEmbedded = openEmbedded }

func openEmbedded(ctx context.Context, options any, start func(*slog.Logger) (*nodeonly.Embedded, error)) (any, error) {
	opts := options.([]Option)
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
