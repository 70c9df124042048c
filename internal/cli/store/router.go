package store

import (
	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
)

// Router returns the client's request router. Backups need it because they span all keyspaces and
// work at a lower level than Store.
func (c *Client) Router() *router.Router { return c.client.Admin().Router() }

// Native returns the Go client behind s, or nil if s is not a Client.
func Native(s Store) *client.Client {
	if c, ok := s.(*Client); ok {
		return c.client
	}
	return nil
}
