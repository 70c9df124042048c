package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/testkit/poll"
)

// Daemon is one run of any server program. Unlike a Node, it may exit by itself.
type Daemon struct {
	*child.Process
	logPath string
}

// StartDaemon starts a prepared command, in a new working directory unless the command names one.
// The test's cleanup kills the process, and prints the end of its output if the test has failed.
func StartDaemon(t testing.TB, cmd *exec.Cmd) *Daemon {
	t.Helper()
	dir := t.TempDir()
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if cmd.Dir == "" {
		cmd.Dir = dir
	}
	p, err := child.Start(cmd, child.Options{})
	if err != nil {
		t.Fatal(err)
	}
	d := &Daemon{Process: p, logPath: log.Name()}
	t.Cleanup(func() {
		d.Kill()
		if t.Failed() {
			t.Logf("%s:\n%s", cmd, tail(d.Log()))
		}
	})
	return d
}

// Log returns the standard output and standard error of this run.
func (d *Daemon) Log() string { return readLog(d.logPath) }

// AwaitLog waits until the log contains a text. It fails the test if the process exits first.
func (d *Daemon) AwaitLog(t testing.TB, text string) {
	t.Helper()
	poll.Within(2*Patience).Until(t, "the log has "+text, func() bool {
		return !d.Running() || strings.Contains(d.Log(), text)
	})
	if !strings.Contains(d.Log(), text) {
		t.Fatalf("process %d has ended without logging %s: %s", d.PID(), text, d.State())
	}
}

func readLog(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return fmt.Sprintf("(no log: %v)", err)
	}
	return string(b)
}

// tail returns the last lines of a log.
func tail(log string) string {
	const linesMax = 40
	lines := strings.Split(strings.TrimRight(log, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-linesMax):], "\n")
}
