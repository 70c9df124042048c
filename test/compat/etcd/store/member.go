package store

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/child"
)

// readyMax is the startup timeout of a member. It allows for a heavily loaded machine.
const readyMax = time.Minute

// Member is one process of a store. It is not safe for concurrent use.
type Member struct {
	Name    string
	Address string // HOST:PORT where it serves etcd's clients

	peer    string   // HOST:PORT for the other members
	spaces  []string // HOST:PORT where it serves each of Options.Spaces
	dir     string
	path    string
	args    []string
	process *child.Process // the latest run
}

// URL returns the member's URL for etcd clients.
func (m *Member) URL() string { return "http://" + m.Address }

// launch starts the process without waiting for it to become ready.
func (m *Member) launch() error {
	cmd := exec.Command(m.path, m.args...)
	cmd.Env = environment()
	started, err := child.Start(cmd, child.Options{Log: m.logPath()})
	if err != nil {
		return fmt.Errorf("starting %s: %w", m.Name, err)
	}
	m.process = started
	return nil
}

func (m *Member) waitReady(ctx context.Context) error {
	if _, err := m.process.WaitReady(ctx, readyMax); err != nil {
		return fmt.Errorf("%s %w; it said at last:\n%s", m.Name, err, m.LogTail())
	}
	return nil
}

// Kill ends the member with SIGKILL, even if it is paused.
func (m *Member) Kill() { m.process.Kill() }

// Terminate stops the member with SIGTERM, and waits until it has exited.
func (m *Member) Terminate() error {
	if err := m.process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	_, err := m.process.Wait(readyMax)
	return err
}

// Dir returns the member's data directory.
func (m *Member) Dir() string { return m.dir }

// Pause stops the member with SIGSTOP. Its connections stay open, but it does not respond.
func (m *Member) Pause() error { return m.process.Signal(syscall.SIGSTOP) }

// Continue resumes a paused member.
func (m *Member) Continue() error { return m.process.Signal(syscall.SIGCONT) }

// Restart starts a stopped member on its existing data, and waits until it is ready.
func (m *Member) Restart(ctx context.Context) error {
	if err := m.launch(); err != nil {
		return err
	}
	return m.waitReady(ctx)
}

func (m *Member) logPath() string { return m.dir + ".log" }

// LogTail returns the last lines of the member's log.
func (m *Member) LogTail() string {
	const linesMax = 40
	b, err := os.ReadFile(m.logPath())
	if err != nil {
		return fmt.Sprintf("(no log: %v)", err)
	}
	lines := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-linesMax):], "\n")
}

// environment returns this process's environment without the variables that configure kvd, etcd and
// etcdctl.
func environment() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "KVD_") && !strings.HasPrefix(e, "ETCD") {
			env = append(env, e)
		}
	}
	return env
}
