package store

import "github.com/kvd-db/kvd/client/router"

// Router is for backups, which work on all keyspaces and below what a Store offers.
func (c *Client) Router() *router.Router { return c.client.Admin().Router() }
