package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// A node is started from an older copy of its directory. No backup may continue with its history.
func TestRolledBackClusterIsNotFollowed(t *testing.T) {
	t.Parallel()
	c, dir := cluster.Start(t, 1), t.TempDir()
	n, older, log, single := c.Nodes[0], filepath.Join(dir, "older"), filepath.Join(dir, "log"), filepath.Join(dir, "single")
	follower := start(t, command(t, c, "backup", "--follow", log))
	awaitRestorable(t, c)
	n.Kill(t)
	must(t, os.CopyFS(older, os.DirFS(n.Data)))
	n.Restart(t)
	c.MustCLI(t, "put", "k", "acknowledged")
	awaitRestorable(t, c)
	c.MustCLI(t, "backup", single)
	n.Kill(t)
	must(t, os.RemoveAll(n.Data))
	must(t, os.CopyFS(n.Data, os.DirFS(older)))
	n.Restart(t)
	c.MustCLI(t, "put", "k", "other")

	eventually(t, "the follower exits", func() bool {
		select {
		case <-follower.Ended():
			return true
		default:
			return false
		}
	})
	if code := follower.State().ExitCode(); code != 4 {
		t.Errorf("the follower ends with code %d", code)
	}
	key := strings.TrimSpace(c.MustCLI(t, "backup", "keygen", filepath.Join(dir, "key")))
	for _, args := range [][]string{
		{"backup", "--follow", log},
		{"backup", "--follow", log, "--encrypt-to", key}, // this would begin a new chain
		{"backup", filepath.Join(dir, "increment"), "--since", single},
	} {
		if r := c.CLI(t, args...); r.Code != 4 || !strings.Contains(r.Stderr, "rolled back") {
			t.Error(r)
		}
	}
	c.MustCLI(t, "restore", log, "--keyspace", "default", "--as", "copy")
	if got := c.MustCLI(t, "get", "--keyspace", "copy", "k"); !strings.Contains(got, "acknowledged") {
		t.Errorf("the log restores %s", got)
	}
}
