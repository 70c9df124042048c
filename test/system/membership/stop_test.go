package membership

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestStopTogether stops all nodes at once. None of them can take over the others' leaderships, so
// they must not wait for that until their drain timeout.
func TestStopTogether(t *testing.T) {
	c := cluster.Start(t, 3)
	c.MustCLI(t, "put", "k", "v")
	for range 3 {
		c.WaitHealthy(t)
		for _, n := range c.Nodes {
			n.Terminate(t)
		}
		for _, n := range c.Nodes {
			if code := n.Wait(t); code != 0 || strings.Contains(n.Log(), "before the drain timeout") {
				t.Fatalf("node %d exited with code %d:\n%s", n.Index, code, n.LogTail())
			}
		}
		c.Restart(t)
	}
	if got := c.MustCLI(t, "get", "k", "-o", "raw"); got != "v\n" {
		t.Errorf("the value is %q after the restarts", got)
	}
}
