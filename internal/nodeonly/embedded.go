package nodeonly

import (
	"context"
	"log/slog"
	"net"
)

// OpenEmbedded calls start, and returns a *client.Client that owns the started node. options is a
// []client.Option, and start receives its logger or nil. Package client sets it.
var OpenEmbedded func(ctx context.Context, options any, start func(*slog.Logger) (*Embedded, error)) (any, error)

// Embedded is a node that runs in the process of its client.
type Embedded struct {
	Address  string
	Cluster  uint64
	Keyspace string
	Certs    string // the node's certificate directory, or ""
	// Connect takes the place of TCP if the node has no port. Otherwise it is nil.
	Connect func(context.Context, string) (net.Conn, error)
	// Life ends when the node begins to stop. Its cause is the *kv.Error of all later calls.
	Life context.Context
	// Close stops the node. All calls wait for that, and return the same result.
	Close func() error
}
