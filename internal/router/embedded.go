package router

import (
	"context"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// Embedded is a node that runs in the process of its client.
type Embedded struct {
	Address  string
	Cluster  uint64
	Keyspace string
	Certs    string // the node's certificate directory, or ""
	// Connect takes the place of TCP if the node has no port. Otherwise it is nil.
	Connect certs.Connect
	// Life ends when the node begins to stop. Its cause is the *kv.Error of all later calls.
	Life context.Context
	// Adopt must succeed before the client renews a lease that it has not granted.
	Adopt func(kv.LeaseID) error
	// Close stops the node. All calls wait for that, and return the same result.
	Close func() error
}

// direct returns the function that opens direct connections: tcp, unless the router belongs to an
// embedded node without a port. Inside a node, they take that node's routes to its peers.
func (r *Router) direct(tcp certs.Connect) certs.Connect {
	if n := r.config.Embedded; n != nil && n.Connect != nil {
		return n.Connect
	}
	if n := r.config.Local; n != nil {
		return n.Route(tcp)
	}
	return tcp
}

// endWithNode makes all calls fail with the reason for which the embedded node stops, instead of
// retrying until their deadlines.
func (r *Router) endWithNode() {
	if n := r.config.Embedded; n != nil {
		context.AfterFunc(n.Life, func() {
			r.pin.replaced.Store(kv.AsError(context.Cause(n.Life)))
			r.shutDown()
		})
	}
}
