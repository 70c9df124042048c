package packages

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/testkit/poll"
)

// patience bounds every wait.
const patience = 90 * time.Second

// binary is the path of a program that `make cross` has built.
func binary(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(repository, "bin", "linux-"+runtime.GOARCH, name))
	check(t, err)
	if _, err := exec.LookPath(path); err != nil {
		t.Fatalf("%v: run test/repo/packages/test.sh", err)
	}
	return path
}

// program prepares a run of kvd or kvcli without the settings of whoever runs the test.
func program(t *testing.T, name string, args ...string) *exec.Cmd {
	t.Helper()
	c := exec.Command(binary(t, name), args...)
	c.Env = []string{}
	return c
}

// makeCerts makes a folder with the folders node and admin, with the commands of the manual.
func makeCerts(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for line := range strings.Lines(read(t, repository, "docs/operate/kubernetes.md")) {
		if !strings.HasPrefix(line, "kvd cert ") {
			continue
		}
		c := program(t, "kvd", strings.Fields(strings.ReplaceAll(line, "'", ""))[1:]...)
		c.Dir = dir
		output(t, c)
	}
	return dir
}

// process is a node. It ends with the test, which shows its log after a failure.
type process struct {
	*child.Process
	log string
}

func start(t *testing.T, c *exec.Cmd) process {
	t.Helper()
	log := filepath.Join(t.TempDir(), "log")
	p, err := child.Start(c, child.Options{Log: log})
	check(t, err)
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("%s\n%s", c, read(t, log))
		}
	})
	return process{p, log}
}

// ready waits until the node serves, and returns its address.
func (p process) ready(t *testing.T) string {
	t.Helper()
	line, err := p.WaitReady(t.Context(), patience)
	check(t, err)
	r, err := child.ParseReady(line)
	check(t, err)
	return r.Address
}

// awaitLog waits for a text in the log.
func (p process) awaitLog(t *testing.T, text string) {
	t.Helper()
	await(t, "the log says "+text, func() bool { return strings.Contains(read(t, p.log), text) })
}

// end waits for the exit code; -1 is a signal.
func (p process) end(t *testing.T) int {
	t.Helper()
	code, err := p.Wait(patience)
	check(t, err)
	return code
}

// stop insists that SIGTERM ends the node in order.
func (p process) stop(t *testing.T) {
	t.Helper()
	check(t, p.Signal(syscall.SIGTERM))
	if code := p.end(t); code != 0 {
		t.Fatalf("it stopped with %d", code)
	}
}

var await = poll.Within(patience).Until
