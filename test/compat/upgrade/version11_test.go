package upgrade

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// writeRestrictions limits a user and a keyspace, and protects another. The questions "user
// list" and "keyspace list" show the result.
func writeRestrictions(t *testing.T, c *cluster.Cluster) {
	for _, command := range []string{
		"user add limited", "user limit limited --requests 500 --bytes 10MiB --connections 40",
		"keyspace create protected", "keyspace set protected --protect",
		"keyspace create throttled --scheme revisioned", "keyspace limit throttled --requests 700",
	} {
		c.MustCLI(t, strings.Fields(command)...)
	}
}

// checkProtection checks that the keyspace from writeRestrictions can be dropped only once its
// protection is lifted.
func checkProtection(t *testing.T, c *cluster.Cluster) {
	if r := c.CLI(t, "keyspace", "drop", "protected", "--yes"); r.Code == 0 || !strings.Contains(r.Stderr, "--protect=false") {
		t.Fatalf("the drop of a protected keyspace: %v", r)
	}
	c.MustCLI(t, "keyspace", "set", "protected", "--protect=false")
	c.MustCLI(t, "keyspace", "drop", "protected", "--yes")
}
