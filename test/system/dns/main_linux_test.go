package dns

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/testkit/testdns"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var inside = flag.Bool("inside", false, "this process has its own namespaces; only the tests set this")

// isolate runs the test again in new namespaces. There it returns the name server, and here nil. Each
// test thus has its own resolver, and its own results of earlier lookups.
func isolate(t *testing.T) *testdns.Server {
	if *inside {
		// No mount may reach the machine.
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			t.Fatal(err)
		}
		replaceFile(t, "/etc/resolv.conf", "nameserver 127.0.0.1\nsearch .\noptions timeout:12 attempts:1\n")
		replaceFile(t, "/etc/hosts", "") // it would answer the reverse lookup of 127.0.0.1
		return testdns.Start(t, "127.0.0.1:53")
	}
	t.Parallel()
	cmd := exec.Command(os.Args[0], "-inside", "-test.v", "-test.timeout=10m", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), cluster.BinariesVariable+"="+cluster.Build(t).Dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	child.EndWithParent(cmd, syscall.SIGKILL)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cluster.NewHost(t).Do(cmd.Run); errors.Is(err, os.ErrPermission) {
		t.Skip("a mount namespace needs root with CAP_SYS_ADMIN")
	} else if err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	return nil
}

// replaceFile hides a file behind another one, in this process's mount namespace.
func replaceFile(t *testing.T, path, content string) {
	own := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(own, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount(own, path, "", unix.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(path, unix.MNT_DETACH) })
}

// named prepares nodes that advertise names for 127.0.0.1.
func named(t *testing.T, dns *testdns.Server, nodes int) *cluster.Cluster {
	c := cluster.New(t, nodes)
	for _, n := range c.Nodes {
		n.Address = strings.Replace(n.Address, "127.0.0.1", nameOf(n), 1)
		dns.Set(nameOf(n), "127.0.0.1")
	}
	return c
}

func nameOf(n *cluster.Node) string { return fmt.Sprintf("node%d.kvd.test", n.Index) }

// at returns a node's port at another host.
func at(host string, n *cluster.Node) string {
	_, port, _ := net.SplitHostPort(n.Address)
	return net.JoinHostPort(host, port)
}
