package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/bench/lab"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/kv"
)

// Patience is the timeout for waits that usually take a second or two.
const Patience = time.Minute

// Node is one member of a cluster, running or stopped. It is not safe for concurrent use.
type Node struct {
	Index   int      // index in Cluster.Nodes
	Address string   // advertised address
	Data    string   // the data directory
	Flags   []string // flags for the next start, which override the cluster's
	Env     []string // additional environment variables for the next start
	KVD     string   // binary for the next start; empty means the cluster's
	Certs   string   // --certs for the next start, if any
	AsEtcd  bool     // the next start runs kvd etcd, and Flags are those of etcd
	ID      kv.NodeID
	Admin   string // address of the admin port, from the last ready line
	Host    string // IP address of the node's own host; empty unless the cluster is from NewOnHosts

	WithoutJoin bool // the next start has no --join, unless Flags add one

	cluster *Cluster
	listen  string   // listen address; equals Address unless there is a proxy
	process *process // the latest run
	logPath string

	adminListen string    // empty means a free port on loopback
	host        *lab.Host // nil unless the node has its own host
}

// Launch starts the node's process without waiting for it to be ready.
func (n *Node) Launch(t testing.TB) {
	t.Helper()
	if n.Running() {
		t.Fatalf("node %d runs already, as process %d", n.Index, n.PID())
	}
	args := []string{"start", "--data", n.Data, "--listen", n.listen, "--advertise", n.Address, "--admin-listen", n.adminAddress()}
	if !n.WithoutJoin {
		args = append(args, "--join", n.cluster.Target())
	}
	if n.Certs != "" {
		args = append(args, "--certs", n.Certs)
	}
	args = append(args, n.cluster.flags...)
	var env []string
	if n.AsEtcd {
		args, env = n.etcdCommand()
	}
	var p *process
	var err error
	onHost(cmp.Or(n.host, n.cluster.host), func() {
		p, err = launch(cmp.Or(n.KVD, n.cluster.Binaries.KVD), append(args, n.Flags...), append(env, n.Env...), n.logPath)
	})
	if err != nil {
		t.Fatalf("starting node %d: %v", n.Index, err)
	}
	n.process = p
	if n.cluster.Network != nil {
		n.cluster.Network.started(n.Index, p.PID())
	}
}

func (n *Node) adminAddress() string { return cmp.Or(n.adminListen, "127.0.0.1:0") }

// SetAdmin fixes the address of the admin port, so that a test can reach it before the ready line.
func (n *Node) SetAdmin(address string) { n.Admin, n.adminListen = address, address }

// etcdCommand returns the arguments of kvd etcd, and the cluster's flags as variables. Each of those
// flags must be followed by its value.
func (n *Node) etcdCommand() (args, env []string) {
	var members []string
	for _, m := range n.cluster.Nodes {
		members = append(members, fmt.Sprintf("node%d=http://%s", m.Index, m.Address))
	}
	env = []string{"KVD_ADMIN_LISTEN=" + n.adminAddress()}
	for flag := range slices.Chunk(n.cluster.flags, 2) {
		env = append(env, "KVD_"+strings.ToUpper(strings.ReplaceAll(flag[0][len("--"):], "-", "_"))+"="+flag[1])
	}
	return []string{
		"etcd", "--name", fmt.Sprint("node", n.Index), "--data-dir", n.Data, "--log-format", "console", "--listen-peer-urls", "http://" + n.listen,
		"--initial-advertise-peer-urls", "http://" + n.Address, "--initial-cluster", strings.Join(members, ","),
	}, env
}

// Restart starts the node's process and waits until it serves.
func (n *Node) Restart(t testing.TB) {
	t.Helper()
	n.Launch(t)
	n.WaitReady(t)
}

// WaitReady waits until the launched process is ready.
func (n *Node) WaitReady(t testing.TB) {
	t.Helper()
	line, err := n.process.WaitReady(context.Background(), Patience)
	if errors.Is(err, child.ErrEnded) {
		n.process.asked.Store(true) // reported below, so cleanup need not report it again
	}
	if err != nil {
		t.Fatalf("node %d %v:\n%s", n.Index, err, n.LogTail())
	}
	said, err := child.ParseReady(line)
	if err != nil {
		t.Fatalf("node %d %v", n.Index, err)
	}
	n.ID, n.Admin = said.Node, said.Admin
}

// Running reports whether the node's process is running.
func (n *Node) Running() bool { return n.process != nil && n.process.Running() }

// EndedByItself reports whether the node's process has exited unexpectedly.
func (n *Node) EndedByItself() bool {
	return n.process != nil && !n.process.Running() && !n.process.asked.Load()
}

// PID returns the ID of the node's latest process.
func (n *Node) PID() int { return n.process.PID() }

// Kill sends SIGKILL, which also ends a paused process, and waits for the process to exit.
func (n *Node) Kill(t testing.TB) {
	t.Helper()
	n.process.kill()
}

// Pause stops the process with SIGSTOP.
func (n *Node) Pause(t testing.TB) { n.signal(t, syscall.SIGSTOP) }

// Continue resumes a paused process with SIGCONT.
func (n *Node) Continue(t testing.TB) { n.signal(t, syscall.SIGCONT) }

// Hangup sends SIGHUP.
func (n *Node) Hangup(t testing.TB) { n.signal(t, syscall.SIGHUP) }

// Terminate sends SIGTERM, and does not wait.
func (n *Node) Terminate(t testing.TB) {
	n.process.asked.Store(true)
	n.signal(t, syscall.SIGTERM)
}

func (n *Node) signal(t testing.TB, s syscall.Signal) {
	t.Helper()
	if err := n.process.Signal(s); err != nil {
		t.Fatalf("node %d, %v: %v", n.Index, s, err)
	}
}

// Stop sends SIGTERM and returns the exit code.
func (n *Node) Stop(t testing.TB) int {
	t.Helper()
	n.Terminate(t)
	return n.Wait(t)
}

// Wait waits for the process to exit and returns its exit code, which is -1 if a signal ended it.
func (n *Node) Wait(t testing.TB) int {
	t.Helper()
	n.process.asked.Store(true)
	code, err := n.process.Wait(Patience)
	if err != nil {
		t.Fatalf("node %d %v:\n%s", n.Index, err, n.LogTail())
	}
	return code
}

// Wipe removes the data of a stopped node.
func (n *Node) Wipe(t testing.TB) {
	t.Helper()
	if n.Running() {
		t.Fatalf("node %d runs: its data cannot be removed", n.Index)
	}
	if err := os.RemoveAll(n.Data); err != nil {
		t.Fatal(err)
	}
}

// Log returns the log output of all the node's runs.
func (n *Node) Log() string { return readLog(n.logPath) }

// LogTail returns the last lines of the log.
func (n *Node) LogTail() string { return tail(n.Log()) }

// File returns a path inside the data directory.
func (n *Node) File(parts ...string) string {
	return filepath.Join(append([]string{n.Data}, parts...)...)
}

// Move changes the address of a stopped node.
func (n *Node) Move(t testing.TB, address string) {
	t.Helper()
	if n.Running() {
		t.Fatalf("node %d runs: its address cannot change", n.Index)
	}
	n.Address, n.listen = address, address
}

// Serving queries /readyz on the admin port, as a supervisor does. If the node is not ready, the
// error gives the reason.
func (n *Node) Serving(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin+"/readyz", http.NoBody)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	const bodyMax = 4 << 10
	body, err := io.ReadAll(io.LimitReader(resp.Body, bodyMax))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("/readyz: %d, %s", resp.StatusCode, bytes.TrimSpace(body))
	}
	return err
}
