package client

import "github.com/kvd-db/kvd/client/router"

// Router is the layer below the client, for kvd's own tools, which work with full keys and whole pages. It may change with any
// release, and it ends with the client.
func (a *Admin) Router() *router.Router { return a.client.router }
