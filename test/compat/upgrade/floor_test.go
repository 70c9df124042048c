package upgrade

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/lifecycle"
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

// TestRecoveryMarksOldStores checks that kvd recover closes a store to the releases before 0.6.0 when it
// rewrites the store, and not when it only reports (rule V11). Two of three killed nodes count as lost.
func TestRecoveryMarksOldStores(t *testing.T) {
	t.Parallel()
	for _, k := range killedClusters() {
		t.Run(fmt.Sprint(k.name(), "-", k.at), func(t *testing.T) {
			t.Parallel()
			c := cluster.NewIsolated(t, 3) // the command probes the old ports of the lost nodes
			must(t, unpack(k.path(".tar.gz"), c.Dir))
			c.Inside(func() {
				old := recoverStore(t, c, 2)
				if old.Marked > k.at {
					t.Fatalf("the report has marked the store for version %d", old.Marked)
				}
				recovered := recoverStore(t, c, 0, "--confirm", fmt.Sprint(old.Cluster))
				if recovered.Marked != kv.VersionFloor || recovered.Cluster == old.Cluster {
					t.Fatalf("the result is %v, with %+v", recovered, recovered.Versions)
				}
				c.Nodes[0].Restart(t)
			})
		})
	}
}

// recoverStore runs kvd recover on the first node's directory, and returns its store afterward.
func recoverStore(t *testing.T, c *cluster.Cluster, code int, flags ...string) *lifecycle.Store {
	t.Helper()
	data := c.Nodes[0].Data
	args := append([]string{"recover", "--data", data}, flags...)
	if r := cluster.Run(t, nil, c.Binaries.KVD, args...); r.Code != code {
		t.Fatalf("want exit code %d:\n%s", code, r)
	}
	s, err := host.OpenSurvivor(data)
	must(t, err)
	defer s.Close()
	return s.Store()
}
