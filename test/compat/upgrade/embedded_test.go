package upgrade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/embedded"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestEmbeddedStoreOfReleaseOpensWhole opens a release's embedded store in this process, writes to
// it, and opens it again.
func TestEmbeddedStoreOfReleaseOpensWhole(t *testing.T) {
	eachReleaseFrom(t, fourth, func(t *testing.T, r release) {
		dir := t.TempDir()
		must(t, unpack(r.file("embedded.tar.gz"), dir))
		open := func(count int) {
			db, err := embedded.Open(t.Context(), dir)
			must(t, err)
			defer func() { must(t, db.Close()) }()
			checkEmbedded(t, db, count)
		}
		open(2)
		open(3)
	})
}

// TestEmbeddedStoreOfReleaseGrows makes such a store the first of three nodes, and then kills it.
func TestEmbeddedStoreOfReleaseGrows(t *testing.T) {
	eachReleaseFrom(t, fourth, func(t *testing.T, r release) {
		c := cluster.New(t, 3)
		must(t, unpack(r.file("embedded.tar.gz"), c.Nodes[0].Data))
		c.Restart(t)
		for _, n := range c.Nodes { // unlike the status, this also waits until the core has grown
			c.Eventually(t, "a node with all its replicas", func() error { return n.Serving(t.Context()) })
		}
		c.WaitHealthy(t)
		reachesVersion(t, c, kv.VersionNewest)
		c.Check(t)
		c.Nodes[0].Kill(t)
		checkEmbedded(t, c.Client(t), 2)
	})
}

// checkEmbedded checks the keys that testdata/embed wrote, and increments its counter.
func checkEmbedded(t *testing.T, db *client.Client, count int) {
	var got string
	for p, err := range db.Scan(t.Context(), client.All()) {
		must(t, err)
		got += fmt.Sprintf("%s=%s;", p.Key, p.Value)
	}
	if want := fmt.Sprintf("count=%d;first=done;last=second;second=done;", count); got != want {
		t.Errorf("the store has %q, want %q", got, want)
	}
	_, _, err := db.Add(t.Context(), []byte("count"), 1)
	must(t, err)
}

// TestWriteEmbedded has a release's package embedded write a store.
func TestWriteEmbedded(t *testing.T) {
	r := releaseToWrite(t, fourth)
	source, dir := cluster.ReleasedSource(t, r.commit), t.TempDir()
	must(t, os.CopyFS(filepath.Join(source, "embed"), os.DirFS("testdata/embed")))
	for _, run := range []string{"first", "second"} {
		if out, err := exec.Command("go", "run", "-C", source, "./embed", dir, run).CombinedOutput(); err != nil {
			t.Fatalf("the %s run: %v\n%s", run, err, out)
		}
	}
	must(t, pack(dir, r.file("embedded.tar.gz")))
}
