package cluster

import (
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/bench/lab"
)

// The ports of a node on a host of its own.
const (
	hostPort      = "7411"
	hostAdminPort = "7412"
)

// NewOnHosts is like New, but gives each node a host of a lab, with an IP address and a firewall of
// its own. The test is on one more host, whose packets are never dropped. The package's TestMain must
// call MainInOwnNetwork. It needs root on Linux, and nft.
func NewOnHosts(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	skipIfShort(t)
	if !inOwnNetwork {
		t.Skip(lab.ErrNotAllowed)
	}
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("nft is not on the PATH: install nftables")
	}
	l, err := lab.Open(lab.Options{Hosts: nodes + 1, Local: true})
	needHosts(t, err)
	t.Cleanup(l.Close)
	c := New(t, nodes, flags...)
	c.ClientHost = l.Hosts()[nodes].Address()
	for i, n := range c.Nodes {
		n.host = l.Hosts()[i]
		n.Host = n.host.Address()
		n.Address = net.JoinHostPort(n.Host, hostPort)
		n.listen = n.Address
		n.adminListen = net.JoinHostPort(n.Host, hostAdminPort)
		n.firewall(t, "add table ip faults\nadd chain ip faults input { type filter hook input priority 0; }")
	}
	return c
}

// NewHost creates a host with only a loopback device, which lasts until the test ends.
func NewHost(t testing.TB) *lab.Host {
	t.Helper()
	h, err := lab.NewHost()
	needHosts(t, err)
	t.Cleanup(h.Close)
	return h
}

// needHosts skips the test if err says that this machine allows no hosts, and fails it on any other
// error.
func needHosts(t testing.TB, err error) {
	t.Helper()
	if errors.Is(err, lab.ErrNotAllowed) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
}

// onHost runs f on a host, or in the test's own network if h is nil.
func onHost(h *lab.Host, f func()) {
	if h == nil {
		f()
	} else if err := h.Do(func() error { f(); return nil }); err != nil {
		panic(err) // the caller may be any goroutine, and relies on the results of f
	}
}

// Filter is a rule of nftables for the packets that one host sends to another.
type Filter string

// The filters for whole hosts, and for the connections that the sender opens to the receiver's node.
const (
	DropPackets       Filter = "drop"
	DropConnections   Filter = "tcp dport " + hostPort + " drop"
	RejectConnections Filter = "tcp dport " + hostPort + " reject with tcp reset"
)

// DropShare drops packets at random.
func DropShare(percent int) Filter {
	return Filter(fmt.Sprintf("numgen random mod 100 < %d drop", percent))
}

// DropLarger drops the packets above a size, like a path with a smaller MTU that sends no ICMP errors.
func DropLarger(bytes int) Filter { return Filter(fmt.Sprintf("meta length > %d drop", bytes)) }

// Filter applies f to the packets from one node to another, in a cluster from NewOnHosts. The rule is
// on the receiving host, so the sender's kernel learns nothing of it.
func (c *Cluster) Filter(t testing.TB, from, to *Node, f Filter) {
	t.Helper()
	to.firewall(t, fmt.Sprintf("add rule ip faults input ip saddr %s %s", from.Host, f))
}

// FilterBetween applies f in both directions.
func (c *Cluster) FilterBetween(t testing.TB, a, b *Node, f Filter) {
	t.Helper()
	c.Filter(t, a, b, f)
	c.Filter(t, b, a, f)
}

// RemoveFilters repairs all links.
func (c *Cluster) RemoveFilters(t testing.TB) {
	t.Helper()
	for _, n := range c.Nodes {
		n.firewall(t, "flush chain ip faults input")
	}
}

func (n *Node) firewall(t testing.TB, script string) {
	t.Helper()
	if n.host == nil {
		t.Fatalf("node %d has no firewall of its own: create the cluster with NewOnHosts", n.Index)
	}
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script + "\n")
	cmd.Stderr = t.Output()
	if err := n.host.Do(cmd.Run); err != nil {
		t.Fatalf("nft: %v\n%s", err, script)
	}
}
