package upgrade

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/cluster"
)

// TestReleasedClusterIsReplaced: kvcli tells clusters apart even if their nodes report the ID only in the map.
func TestReleasedClusterIsReplaced(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 1)
	n := c.Nodes[0]
	n.KVD = cluster.BuildReleased(t, third.commit).KVD
	c.Restart(t)
	c.WaitHealthy(t)
	old, err := c.Status(t)
	must(t, err)
	c.MustCLI(t, "--cluster-id", old.ClusterID, "put", "k", "old")
	script := c.Session(t, "--keep-going", "--timeout", "10s")
	expect := func(line, want string) {
		t.Helper()
		script.Say(t, line)
		if got := script.Hear(t); !strings.Contains(got, want) {
			t.Fatalf("%s printed %q, want %q", line, got, want)
		}
	}
	expect("get k", "old")

	n.Kill(t)
	n.Wipe(t)
	n.Restart(t)
	c.WaitHealthy(t)
	expect("put stray v", "not to cluster "+old.ClusterID)
	expect("put stray w", "not to cluster "+old.ClusterID)
	script.End(t)
	c.MustCLI(t, "put", "k", "new")
	if r := c.CLI(t, "--cluster-id", old.ClusterID, "put", "stray", "v"); r.Code != 2 || !strings.Contains(r.Stderr, old.ClusterID) {
		t.Errorf("with the old ID: %v", r)
	}
	if keys := c.MustCLI(t, "scan"); strings.Contains(keys, "stray") || !strings.Contains(keys, "new") {
		t.Errorf("the new cluster has %s", keys)
	}
}
