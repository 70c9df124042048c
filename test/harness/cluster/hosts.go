package cluster

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
)

// The ports of a node on a host of its own.
const (
	hostPort      = "7411"
	hostAdminPort = "7412"
)

// hub is the network namespace of this process, if MainInOwnNetwork has created it.
var hub *os.File

// bridges counts the clusters on hosts. Each has its own bridge and subnet.
var bridges atomic.Int32

// NewOnHosts is like New, but gives each node a network namespace with an IP address and a firewall
// of its own. A bridge connects the nodes with each other and with the test, whose packets are never
// dropped. The package's TestMain must call MainInOwnNetwork. It needs root on Linux, ip and nft.
func NewOnHosts(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	skipIfShort(t)
	if hub == nil {
		t.Skip("network namespaces need root with CAP_SYS_ADMIN on Linux")
	}
	for _, program := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not on the PATH: install iproute2 and nftables", program)
		}
	}
	subnet := bridges.Add(1)
	if subnet > 255 {
		t.Fatal("this process has used all its subnets")
	}
	bridge := fmt.Sprint("bridge", subnet)
	c := New(t, nodes, flags...)
	c.ClientHost = fmt.Sprintf("10.0.%d.254", subnet)
	// A fixed hardware address does not change when a port is added, which would outdate ARP entries.
	configure(t, c.Inside, "ip", fmt.Sprintf("link add name %[1]s address 02:00:00:00:00:%02[2]x up type bridge\naddress add %[3]s/24 dev %[1]s", bridge, subnet, c.ClientHost))
	for i, n := range c.Nodes {
		n.inside = newNamespace(t)
		n.Host = fmt.Sprintf("10.0.%d.%d", subnet, i+1)
		n.Address = net.JoinHostPort(n.Host, hostPort)
		n.listen = n.Address
		n.adminListen = net.JoinHostPort(n.Host, hostAdminPort)
		port := fmt.Sprintf("port%d-%d", subnet, i)
		configure(t, n.inside, "ip", fmt.Sprintf("link add name eth0 type veth peer name %s netns /proc/self/fd/3\naddress add %s/24 dev eth0\nlink set eth0 up", port, n.Host))
		configure(t, c.Inside, "ip", fmt.Sprintf("link set %s master %s up", port, bridge))
		configure(t, n.inside, "nft", "add table ip faults\nadd chain ip faults input { type filter hook input priority 0; }")
	}
	return c
}

// configure passes a script to ip or nft in a namespace. The program gets the hub as descriptor 3.
func configure(t testing.TB, inside func(func()), program, script string) {
	t.Helper()
	cmd := exec.Command(program, map[string]string{"ip": "-batch", "nft": "-f"}[program], "-")
	cmd.Stdin = strings.NewReader(script + "\n")
	cmd.ExtraFiles = []*os.File{hub}
	var out []byte
	var err error
	inside(func() { out, err = cmd.CombinedOutput() })
	if err != nil {
		t.Fatalf("%s: %v\n%s\n%s", program, err, script, out)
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
	if n.inside == nil {
		t.Fatalf("node %d has no firewall of its own: create the cluster with NewOnHosts", n.Index)
	}
	configure(t, n.inside, "nft", script)
}
