package cluster

import (
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/kv"
)

// StartSecure is like Start, but the nodes accept only encrypted connections.
func StartSecure(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	c := New(t, nodes, flags...)
	c.Secure(t)
	c.Restart(t)
	return c
}

// Secure gives all nodes certificates for their next start, and makes CLI and Client authenticate
// as the user admin.
func (c *Cluster) Secure(t testing.TB) {
	t.Helper()
	c.CA = certstest.New(t)
	c.ClientCerts = c.Certs(kv.UserAdmin)
	for _, n := range c.Nodes {
		n.Certs = c.CA.Node()
	}
}

// Certs creates a directory with a certificate for user. If user is empty, the directory has no
// client certificate, which suits a client that uses a token.
func (c *Cluster) Certs(user string) string { return c.CA.Client(user) }
