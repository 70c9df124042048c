package client

import "github.com/kvd-db/kvd/internal/router"

// Router returns the client's routing layer. It is meant for kvd's own tools, which work with full
// keys and whole pages. Its API may change in any release, and it is closed with the client.
func (a *Admin) Router() *router.Router { return a.client.router }

// Internal is how kvd's own packages construct the clients that run inside a node or own one. It is
// not for programs, and may change in any release.
var Internal internal

type internal struct{}
