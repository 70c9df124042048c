package badinput

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestFileIsTakenAway moves each kind of file from under a running node, and then puts it back.
func TestFileIsTakenAway(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 1)
	c.MustCLI(t, "put", "k", "v")
	n, aside := c.Nodes[0], filepath.Join(c.Dir, "aside")
	n.Stop(t) // this writes an sstable
	for _, pattern := range []string{"state/*.sst", "log/*1.log", "state/MANIFEST-*", "state/marker.manifest.*", "state/KVD-FORMAT"} {
		n.Restart(t)
		paths, _ := filepath.Glob(n.File(pattern))
		if len(paths) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		path := paths[len(paths)-1]
		if err := os.Rename(path, aside); err != nil {
			t.Fatal(err)
		}
		if code := n.Wait(t); code != exitDenied || !strings.Contains(n.LogTail(), path+" was deleted, moved or replaced") {
			t.Fatalf("without %s, the exit code is %d:\n%s", path, code, n.LogTail())
		}
		if err := os.Rename(aside, path); err != nil {
			t.Fatal(err)
		}
	}
	n.Restart(t)
	if got := c.MustCLI(t, "get", "k", "-o", "raw"); got != "v\n" {
		t.Errorf("with all files back, the value is %q", got)
	}
	if err := os.Truncate(n.File("store"), 0); err != nil {
		t.Fatal(err)
	}
	if code := n.Wait(t); code != exitDenied {
		t.Errorf("with an empty store file, the exit code is %d", code)
	}
}
