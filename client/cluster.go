package client

import (
	"cmp"

	"github.com/kvd-db/kvd/kv"
)

// ClusterID returns the ID of the client's cluster, which never changes.
func (c *Client) ClusterID() uint64 { return c.router.Cluster() }

// errClosed returns the error for a call whose router has ended.
func (s *shared) errClosed() *kv.Error {
	return cmp.Or(s.router.Replaced(), kv.Errorf(kv.Closed, "the client is closed"))
}
