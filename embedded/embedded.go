// Package embedded runs a durable kvd node inside the calling process.
//
//	db, err := embedded.Open(ctx, "./data")
//
// The result is the ordinary client. The same call connects to a cluster if it is given addresses, so
// a program moves from one to the other by changing that string. docs/build/embedding.md describes
// the options, the way to grow a cluster from a directory, and the limits.
package embedded

import (
	"context"
	"log/slog"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
)

// Open returns a client for a target, which is a directory or any target of [client.Open]:
//
//	./data                                              a node in this process, without a port
//	/data?listen=a:7411&join=a:7411,b:7411,c:7411&certs=/certs   one node of a cluster, in this process
//	kvd://a:7411,b:7411,c:7411                          a cluster that runs elsewhere
//
// A directory starts with /, ./ or ../, and is created if necessary. Open starts a node on it, and
// waits until the cluster accepts requests or ctx is done. The node outlives ctx. It logs to the
// logger of [client.WithLogger]; without one, its warnings and errors go to [slog.Default].
//
// Closing the client stops the node, and returns even if the disk hangs. If the node fails or is
// removed from its cluster, later calls fail with a [client.ErrClosed] that names the cause, and Close
// returns that cause. After a failure, the directory stays locked until the process exits.
func Open(ctx context.Context, target string, opts ...client.Option) (*client.Client, error) {
	if isRemote(target) {
		return client.Open(ctx, target, opts...)
	}
	return client.Internal.OpenEmbedded(ctx, opts, func(log *slog.Logger) (*router.Embedded, error) {
		return start(ctx, target, log)
	})
}
