package upgrade

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestClusterBelowTheFloor follows an operator whose cluster is at version 11 (rule V11). A rolling
// upgrade is refused and changes nothing, a restart of all nodes succeeds, and 0.6.0 opens the result.
func TestClusterBelowTheFloor(t *testing.T) {
	t.Parallel()
	c, released := cluster.New(t, 3), cluster.BuildReleased(t, sixth.commit)
	startAll := func(program string, flags []string) {
		c.SetFlags(flags...)
		for _, n := range c.Nodes {
			n.KVD = program
		}
		c.Restart(t)
		c.WaitHealthy(t)
	}
	startAll(released.KVD, holdAt(fifth.version))
	c.MustCLI(t, "put", "k", "kept")

	n := c.Nodes[0]
	n.Stop(t)
	before, err := os.ReadFile(n.File("store"))
	must(t, err)
	n.KVD = c.Binaries.KVD
	for hold, remedy := range map[kv.Version]string{fifth.version: "set it to 12", sixth.version: "stop all nodes"} {
		c.SetFlags(holdAt(hold)...)
		n.Launch(t)
		code := n.Wait(t)
		after, err := os.ReadFile(n.File("store"))
		must(t, err)
		if code != 7 || !strings.Contains(n.LogTail(), remedy) || !bytes.Equal(before, after) {
			t.Fatalf("with the hold %d: exit code %d, store unchanged %v:\n%s", hold, code, bytes.Equal(before, after), n.LogTail())
		}
	}

	for _, program := range []string{c.Binaries.KVD, released.KVD} {
		c.KillAll(t)
		startAll(program, holdAt(sixth.version))
		reachesVersion(t, c, sixth.version)
		if got := c.MustCLI(t, "get", "k"); !strings.Contains(got, "kept") {
			t.Errorf("the key is %s", got)
		}
		c.Check(t)
	}
}
