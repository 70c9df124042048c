package cluster

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/bench/lab"
	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/certstest"
)

// KeepVariable is the environment variable that names a directory in which the clusters' data and
// logs are kept for inspection.
const KeepVariable = "KVD_TEST_KEEP"

// SmallFlags keeps a node's files small, so that even a short test rotates through many files.
var SmallFlags = []string{
	"--log-segment-bytes", "4MiB", "--log-keep-bytes", "8MiB", "--reserve-bytes", "1MiB",
	"--memtable-bytes", "4MiB", "--cache-bytes", "16MiB", "--entry-cache-bytes", "8MiB",
}

// Cluster is a set of nodes that are configured to join each other.
type Cluster struct {
	Binaries    Binaries
	Dir         string
	Nodes       []*Node
	Network     *Network      // nil: nodes reach each other directly
	CA          *certstest.CA // nil until Secure
	ClientCerts string        // default certificate directory for CLI and Client; may be empty
	Entrance    string        // if set, the target of CLI, Session and Client
	ClientHost  string        // IP address from which the test connects; empty unless the cluster is from NewOnHosts

	flags []string  // flags for all nodes
	host  *lab.Host // nil unless the nodes have their own network
}

// New prepares a cluster without starting anything. The flags come after SmallFlags.
func New(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	c := &Cluster{Binaries: Build(t), Dir: directory(t), flags: append(SmallFlags[:len(SmallFlags):len(SmallFlags)], flags...)}
	for i, a := range FreeAddresses(t, nodes) {
		name := fmt.Sprint("node", i)
		c.Nodes = append(c.Nodes, &Node{Index: i, Address: a, listen: a, Data: filepath.Join(c.Dir, name), cluster: c, logPath: filepath.Join(c.Dir, name+".log")})
	}
	t.Cleanup(func() { c.end(t) })
	return c
}

// NewBehindProxies is like New, but the nodes are reached only through the proxies of
// Cluster.Network.
func NewBehindProxies(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	network := newNetwork(t, nodes) // created first, so that it is cleaned up last
	c := New(t, nodes, flags...)
	c.Network = network
	for i, n := range c.Nodes {
		n.Address = network.address(i)
		network.open(i, n.listen)
	}
	return c
}

// Start prepares a cluster, starts all its nodes, and waits until they serve.
func Start(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	c := New(t, nodes, flags...)
	c.Restart(t)
	return c
}

// SetFlags replaces the flags that were passed to New, from each node's next start on.
func (c *Cluster) SetFlags(flags ...string) { c.flags = slices.Concat(SmallFlags, flags) }

// ClearFlags removes SmallFlags and the flags that were passed to New, from each node's next start on.
func (c *Cluster) ClearFlags() { c.flags = nil }

// Restart starts all nodes that are not running, and waits until they are ready.
func (c *Cluster) Restart(t testing.TB) {
	t.Helper()
	var launched []*Node
	for _, n := range c.Nodes {
		if !n.Running() {
			n.Launch(t)
			launched = append(launched, n)
		}
	}
	for _, n := range launched {
		n.WaitReady(t)
	}
}

// directory creates the directory for a cluster's data and logs.
func directory(t testing.TB) string {
	t.Helper()
	keep := os.Getenv(KeepVariable)
	if keep == "" {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(keep, strings.ReplaceAll(t.Name(), "/", "-")+"-")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the cluster stays in %s", dir)
	return dir
}

// KeepLogs copies the nodes' logs into a new directory that outlives the test, and returns its
// path.
func (c *Cluster) KeepLogs(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kvd-logs-")
	for _, n := range c.Nodes {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, filepath.Base(n.logPath)), []byte(n.Log()), 0o600)
		}
	}
	if err != nil {
		t.Errorf("keeping the logs: %v", err)
	}
	return dir
}

// end kills all nodes. It fails the test if a node had already exited unexpectedly.
func (c *Cluster) end(t testing.TB) {
	for _, n := range c.Nodes {
		if n.EndedByItself() {
			t.Errorf("node %d ended by itself: %s\n%s", n.Index, n.process.State(), n.LogTail())
		}
	}
	for _, n := range c.Nodes {
		if n.process != nil {
			n.process.kill()
		}
	}
	if t.Failed() {
		for _, n := range c.Nodes {
			t.Logf("node %d, at %s, said at last:\n%s", n.Index, n.Address, n.LogTail())
		}
	}
}

// KillAll sends SIGKILL to all nodes at nearly the same time, and waits for them to exit.
func (c *Cluster) KillAll(t testing.TB) {
	t.Helper()
	for _, n := range c.Nodes {
		n.process.asked.Store(true)
		_ = n.process.Signal(syscall.SIGKILL) // the loop below kills again and waits
	}
	for _, n := range c.Nodes {
		n.process.kill()
	}
}

// Target returns the nodes' addresses, separated by commas.
func (c *Cluster) Target() string {
	var list []string
	for _, n := range c.Nodes {
		list = append(list, n.Address)
	}
	return strings.Join(list, ",")
}

func (c *Cluster) clientTarget() string { return cmp.Or(c.Entrance, c.Target()) }

// Client opens a client, which is closed when the test ends.
func (c *Cluster) Client(t testing.TB, opts ...client.Option) *client.Client {
	t.Helper()
	if c.ClientCerts != "" {
		opts = append([]client.Option{client.WithCerts(c.ClientCerts)}, opts...)
	}
	var open *client.Client
	c.Eventually(t, "open a client", func() (err error) {
		open, err = client.Open(t.Context(), c.clientTarget(), opts...)
		return err
	})
	t.Cleanup(func() { _ = open.Close() }) // it never fails
	return open
}
