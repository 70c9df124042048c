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

	"github.com/kvd-db/kvd/host/child"
	"github.com/kvd-db/kvd/kv"
)

// Patience is how long a wait may take that usually takes a second or two.
const Patience = time.Minute

// Node is one member of a cluster: a directory, an address, and mostly a process. Its
// methods have one caller at a time.
type Node struct {
	Index   int      // in Cluster.Nodes
	Address string   // under which all others reach it
	Data    string   // the data directory
	Flags   []string // of the next start, over those of all nodes
	KVD     string   // the program of the next start; "": the cluster's
	Certs   string   // the --certs of the next start; "": none
	AsEtcd  bool     // the next start runs kvd etcd, and Flags are those of etcd
	ID      kv.NodeID
	Admin   string // address of the admin port, as the last ready line says

	cluster *Cluster
	listen  string   // where the process listens: Address, unless a proxy is in between
	process *process // the newest one
	logPath string
}

// Launch starts the node's process without waiting for it to be ready.
func (n *Node) Launch(t testing.TB) {
	t.Helper()
	if n.Running() {
		t.Fatalf("node %d runs already, as process %d", n.Index, n.PID())
	}
	args := []string{"start", "--data", n.Data, "--listen", n.listen, "--advertise", n.Address, "--admin-listen", "127.0.0.1:0", "--join", n.cluster.Target()}
	if n.Certs != "" {
		args = append(args, "--certs", n.Certs)
	}
	args = append(args, n.cluster.flags...)
	var env []string
	if n.AsEtcd {
		args, env = n.etcdCommand()
	}
	p, err := launch(cmp.Or(n.KVD, n.cluster.Binaries.KVD), append(args, n.Flags...), env, n.logPath)
	if err != nil {
		t.Fatalf("starting node %d: %v", n.Index, err)
	}
	n.process = p
}

// etcdCommand returns the arguments of kvd etcd, and the cluster's flags as variables. Each of those
// flags must be followed by its value.
func (n *Node) etcdCommand() (args, env []string) {
	var members []string
	for _, m := range n.cluster.Nodes {
		members = append(members, fmt.Sprintf("node%d=http://%s", m.Index, m.Address))
	}
	env = []string{"KVD_ADMIN_LISTEN=127.0.0.1:0"}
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

// WaitReady waits until the process that was launched serves.
func (n *Node) WaitReady(t testing.TB) {
	t.Helper()
	line, err := n.process.WaitReady(context.Background(), Patience)
	if errors.Is(err, child.ErrEnded) {
		n.process.asked.Store(true) // this is the report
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

// Running reports whether the node has a process.
func (n *Node) Running() bool { return n.process != nil && n.process.Running() }

// EndedByItself reports whether the node's process is gone although nobody asked it to end.
func (n *Node) EndedByItself() bool {
	return n.process != nil && !n.process.Running() && !n.process.asked.Load()
}

// PID is the number of the node's newest process.
func (n *Node) PID() int { return n.process.PID() }

// Kill ends the process with SIGKILL, even a paused one, and waits until it is gone.
func (n *Node) Kill(t testing.TB) {
	t.Helper()
	n.process.kill()
}

// Pause stops the process with SIGSTOP.
func (n *Node) Pause(t testing.TB) { n.signal(t, syscall.SIGSTOP) }

// Continue lets a paused process go on, by SIGCONT.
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

// Wait waits until the process ends, and returns its exit code; -1 for a signal.
func (n *Node) Wait(t testing.TB) int {
	t.Helper()
	n.process.asked.Store(true)
	code, err := n.process.Wait(Patience)
	if err != nil {
		t.Fatalf("node %d %v:\n%s", n.Index, err, n.LogTail())
	}
	return code
}

// Wipe removes the data of a node that does not run.
func (n *Node) Wipe(t testing.TB) {
	t.Helper()
	if n.Running() {
		t.Fatalf("node %d runs: its data cannot be removed", n.Index)
	}
	if err := os.RemoveAll(n.Data); err != nil {
		t.Fatal(err)
	}
}

// Log is all that the node's processes have said.
func (n *Node) Log() string {
	b, err := os.ReadFile(n.logPath)
	if err != nil {
		return fmt.Sprintf("(no log: %v)", err)
	}
	return string(b)
}

// LogTail is the end of the log.
func (n *Node) LogTail() string {
	const linesMax = 40
	lines := strings.Split(strings.TrimRight(n.Log(), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-linesMax):], "\n")
}

// File is a path below the data directory.
func (n *Node) File(parts ...string) string {
	return filepath.Join(append([]string{n.Data}, parts...)...)
}

// Move gives a node that does not run another address for its next start.
func (n *Node) Move(t testing.TB, address string) {
	t.Helper()
	if n.Running() {
		t.Fatalf("node %d runs: its address cannot change", n.Index)
	}
	n.Address, n.listen = address, address
}

// Serving asks the admin port whether the node is ready, as a supervisor does. The error says what it waits for.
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
