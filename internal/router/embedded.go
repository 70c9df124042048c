package router

import (
	"context"

	"github.com/kvd-db/kvd/internal/nodeonly"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

func init() { nodeonly.EmbedRouter = func(c any, n *nodeonly.Embedded) { c.(*Config).embedded = n } }

// direct returns the function that opens direct connections: tcp, unless the router belongs to an
// embedded node without a port. Inside a node, they take that node's routes to its peers.
func (r *Router) direct(tcp certs.Connect) certs.Connect {
	if n := r.config.embedded; n != nil && n.Connect != nil {
		return n.Connect
	}
	if n, ok := r.config.Local.(nodeonly.Routed); ok {
		return n.Route(tcp)
	}
	return tcp
}

// endWithNode makes all calls fail with the reason for which the embedded node stops, instead of
// retrying until their deadlines.
func (r *Router) endWithNode() {
	if n := r.config.embedded; n != nil {
		context.AfterFunc(n.Life, func() {
			r.pin.replaced.Store(kv.AsError(context.Cause(n.Life)))
			r.shutDown()
		})
	}
}
