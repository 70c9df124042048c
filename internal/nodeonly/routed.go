package nodeonly

import "github.com/kvd-db/kvd/internal/transport/certs"

// Routed is a router's local backend that reaches other nodes around broken links.
type Routed interface {
	// Route returns a function that connects to a node on the backend's route to it. direct opens the
	// connections that need no relay.
	Route(direct certs.Connect) certs.Connect
}
