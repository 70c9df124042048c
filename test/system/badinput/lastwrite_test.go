package badinput

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// killAfterNeedle writes the needle over an earlier value, and kills all nodes as soon as that is acknowledged.
func killAfterNeedle(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	c.WaitHealthy(t)
	db := c.Client(t)
	for _, value := range []string{"earlier", needle + strings.Repeat("x", 2000)} {
		if _, err := db.Put(t.Context(), []byte("needle"), []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	c.KillAll(t)
}

// TestDamagedLastWrite: a single node must not serve the earlier value.
func TestDamagedLastWrite(t *testing.T) {
	c := cluster.Start(t, 1)
	killAfterNeedle(t, c)
	n := c.Nodes[0]
	spoil(t, n)
	n.Restart(t)
	if err := judge(c.CLI(t, "--timeout", "2s", "get", "needle", "-o", "raw"), exitUnavailable, "kvcli status"); err != nil {
		t.Error(err)
	}
	if !strings.Contains(n.Log(), "the log is damaged") {
		t.Errorf("the node does not report the damage:\n%s", n.LogTail())
	}
}

// TestTornLastWrite: after a power loss that tears a write, a bare majority serves, and the tail is kept.
func TestTornLastWrite(t *testing.T) {
	c := cluster.Start(t, 3)
	killAfterNeedle(t, c)
	var copies []string
	for _, n := range c.Nodes[:2] {
		path := newestSegment(t, n)
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		// A majority has the needle. It counts as unacknowledged here, because the rest of its write is removed.
		if at := bytes.Index(b, []byte(needle)); at >= 0 {
			const sector = 512
			clear(b[(at+2*sector)/sector*sector:])
			write(t, path, b)
			copies = append(copies, n.File("log", "torn-*"))
		}
		n.Launch(t)
	}
	c.Eventually(t, "two nodes accept a write", func() error {
		if r := c.CLI(t, "--timeout", "2s", "put", "k", "v"); r.Code != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	for _, pattern := range copies {
		found, _ := filepath.Glob(pattern)
		if len(found) != 1 {
			t.Fatalf("%s matches %q", pattern, found)
		}
		if b, err := os.ReadFile(found[0]); err != nil || !bytes.Contains(b, []byte(needle)) {
			t.Errorf("%s lacks the torn write: %v", found[0], err)
		}
	}
}
