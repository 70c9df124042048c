package nodeonly

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// OpenEmbedded calls start, and returns a *client.Client that owns the started node. options is a
// []client.Option, and start receives its logger or nil. Package client sets it.
var OpenEmbedded func(ctx context.Context, options any, start func(*slog.Logger) (*Embedded, error)) (any, error)

// EmbedRouter ties a *router.Config to the node that its client owns, if any. Package router sets it.
var EmbedRouter func(config any, node *Embedded)

// Package host sets these functions.
var (
	// EmbedHost marks a *host.Options as those of an embedded node.
	EmbedHost func(options any)
	// InProcess returns Embedded.Connect for a *host.Host.
	InProcess func(host any) func(context.Context, string) (net.Conn, error)
	// Halt silences a *host.Host in place of exiting the process. It never waits for the disk.
	Halt func(host any)
	// Incarnation returns the number of the latest run of a *host.Host.
	Incarnation func(host any) uint64
	// CollectFrom collects the garbage of a started *host.Host from a key on, for a limited time. It
	// returns the key at which to continue, or nil at the end of the store.
	CollectFrom func(ctx context.Context, host any, from kv.Key, within time.Duration) (kv.Key, error)
	// WriteDurably replaces a file atomically.
	WriteDurably func(path string, data []byte) error
)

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
	// Adopt must succeed before the client renews a lease that it has not granted.
	Adopt func(kv.LeaseID) error
	// Close stops the node. All calls wait for that, and return the same result.
	Close func() error
}
