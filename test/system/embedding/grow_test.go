package embedding

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// buildOutside builds examples/embedding as a module of its own, outside the checkout. That module
// starts with kvd's requirements, so that the build needs no network.
func buildOutside(t *testing.T) (program string) {
	root, err := cluster.Root()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, name := range []string{"go.mod", "go.sum", "examples/embedding/main.go"} {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, filepath.Base(name)), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{
		{"mod", "edit", "-module=example.com/app", "-require=github.com/kvd-db/kvd@v0.0.0", "-replace=github.com/kvd-db/kvd=" + root},
		{"build", "-tags=invariants", "-buildvcs=false", "-o", "app"},
	} {
		cmd := exec.Command("go", args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, out)
		}
	}
	return filepath.Join(dir, "app")
}

func TestProgramMovesToACluster(t *testing.T) {
	program, runs := buildOutside(t), 0
	run := func(target string) {
		t.Helper()
		runs++
		if r := cluster.Run(t, nil, program, target); r.Code != 0 || r.Stdout != fmt.Sprintln("run", runs) {
			t.Fatalf("run %d on %s: %s", runs, target, r)
		}
	}
	c := cluster.New(t, 3, "--log-segment-bytes", "16MiB") // kvd start has larger segments
	first := c.Nodes[0]
	run(first.Data)
	run(first.Data)
	unused, used := t.TempDir(), t.TempDir()
	if err := errors.Join(os.CopyFS(unused, os.DirFS(first.Data)), os.CopyFS(used, os.DirFS(first.Data))); err != nil {
		t.Fatal(err)
	}

	first.Launch(t)
	first.WaitReady(t)
	run(first.Address)
	first.Kill(t)
	run(first.Data) // the way back is open while the node is alone

	c.Restart(t)
	for _, n := range c.Nodes {
		c.Eventually(t, "a node with all its replicas", func() error { return ready(n) })
	}
	c.WaitHealthy(t)
	c.Check(t)
	run(c.Target())
	first.Kill(t)
	run("kvd://" + c.Target() + "/default")

	if r := cluster.Run(t, nil, program, first.Data); r.Code == 0 || !strings.Contains(r.Stderr, "cluster with other nodes") {
		t.Fatalf("the outdated target was not refused: %s", r)
	}
	asMember := "?listen=" + first.Address + "&join=" + c.Target()
	run(first.Data + asMember)

	// Copies from the time when the store was alone need no vote to serve, but must not do so.
	if r := cluster.Run(t, nil, program, used); r.Code != 0 {
		t.Fatalf("a copy without peers: %s", r)
	}
	for dir, want := range map[string]string{unused: "is a copy of it", used: "stays stopped so that they are kept"} {
		if r := cluster.Run(t, nil, program, dir+asMember); r.Stdout != "" || !strings.Contains(r.Stderr, want) {
			t.Errorf("an old copy was not refused with %q: %s", want, r)
		}
	}
	run(c.Target())
}

func ready(n *cluster.Node) error {
	r, err := http.Get("http://" + n.Admin + "/readyz")
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return fmt.Errorf("node %d: %s", n.Index, r.Status)
	}
	return nil
}
