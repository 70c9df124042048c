package dns

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/testdns"
	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

func awaitReady(t *testing.T, c *cluster.Cluster, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		c.Eventually(t, nameOf(n)+" is ready", func() error {
			r, err := http.Get("http://" + n.Admin + "/readyz")
			if err != nil {
				return err
			}
			defer r.Body.Close()
			if why, _ := io.ReadAll(r.Body); r.StatusCode != http.StatusOK {
				return errors.New(string(why))
			}
			return nil
		})
	}
}

func put(t *testing.T, db *client.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	if _, err := db.Put(ctx, []byte("key"), []byte("value")); err != nil {
		t.Fatal(err)
	}
}

func restart(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	n.Stop(t)
	n.Restart(t)
	awaitReady(t, c, n)
}

// Lookups outlast every timeout of a node, and the default timeouts of the clients.
func TestSlowLookups(t *testing.T) {
	dns := isolate(t)
	if dns == nil {
		return
	}
	c := named(t, dns, 3)
	dns.SetFault(testdns.Fault{Delay: 10500 * time.Millisecond})
	c.Restart(t)
	awaitReady(t, c, c.Nodes...)

	wait := c.StartCLI(t, "put", "a", "b")
	db, err := client.Open(context.Background(), c.Target())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	put(t, db)
	if r := wait(); r.Code != 0 {
		t.Fatal(r)
	}
}

func TestRollingRestartWithoutANameServer(t *testing.T) {
	dns := isolate(t)
	if dns == nil {
		return
	}
	c := named(t, dns, 3)
	for _, n := range c.Nodes {
		n.Flags = []string{"--listen", n.Address, "--insecure"}
	}
	c.Restart(t)
	awaitReady(t, c, c.Nodes...)
	db, err := client.Open(t.Context(), c.Nodes[0].Address)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	c.Eventually(t, "the client knows all addresses", func() error {
		return errors.Join(dial.Unresolved(c.Nodes[1].Address), dial.Unresolved(c.Nodes[2].Address))
	})
	for i, fault := range []testdns.Fault{{Failing: true}, {Failing: true}, {Mute: true}} {
		dns.SetFault(fault)
		n := c.Nodes[i]
		n.Kill(t)
		put(t, db)
		n.Restart(t)
		awaitReady(t, c, n)
	}
	dns.SetFault(testdns.Fault{Failing: true})
	if r := c.CLI(t, "--timeout", "3s", "get", "key"); r.Code == 0 || !strings.Contains(r.Stderr, "lookup node") {
		t.Errorf("a new process does not name the failed lookup: %v", r)
	}
}

func TestDeadAndChangingAddresses(t *testing.T) {
	dns := isolate(t)
	if dns == nil {
		return
	}
	c := named(t, dns, 3)
	for _, n := range c.Nodes {
		ips := []string{"127.0.1.99"} // refuses
		for i := range 8 {
			ips = append(ips, fmt.Sprint("127.0.1.", 1+i))
			testdns.Silence(t, at(ips[i+1], n))
		}
		dns.Set(nameOf(n), append(ips, "127.0.0.1")...)
	}
	c.Restart(t)
	awaitReady(t, c, c.Nodes...)
	db := c.Client(t)
	put(t, db)
	c.MustCLI(t, "get", "key")

	c.KillAll(t)
	dns.SetFault(testdns.Fault{Delay: 2 * time.Second})
	for _, n := range c.Nodes {
		testdns.Silence(t, at("127.0.0.1", n))
		n.Flags = []string{"--listen", at("127.0.0.2", n)}
		dns.Set(nameOf(n), "127.0.0.2")
	}
	c.Restart(t)
	awaitReady(t, c, c.Nodes...)
	put(t, db)
}

// The survey at a start must find the original of a copied directory before the copy serves.
func TestSurveyWaitsForLookups(t *testing.T) {
	dns := isolate(t)
	if dns == nil {
		return
	}
	c := named(t, dns, 1)
	n, copied := c.Nodes[0], t.TempDir()+"/copy"
	c.Restart(t)
	n.Stop(t)
	if err := errors.Join(os.CopyFS(copied, os.DirFS(n.Data)), os.RemoveAll(copied+"/"+dial.FileName)); err != nil {
		t.Fatal(err)
	}
	n.Restart(t)
	put(t, c.Client(t))

	dns.SetFault(testdns.Fault{Delay: 4 * time.Second})
	r := cluster.Run(t, nil, c.Binaries.KVD, append([]string{"start", "--data", copied, "--listen", cluster.FreeAddresses(t, 1)[0]}, cluster.SmallFlags...)...)
	if r.Code == 0 || strings.Contains(r.Stdout, "ready") || !strings.Contains(r.Stderr, n.Address) {
		t.Fatalf("the copy was not refused before it served: %v", r)
	}
}

// Members of kvd etcd check the source of each connection against the names in its certificate.
func TestEtcdPeerCertificates(t *testing.T) {
	dns := isolate(t)
	if dns == nil {
		return
	}
	c, ca := named(t, dns, 3), testpki.NewCA(t)
	var members []string
	for _, n := range c.Nodes {
		members = append(members, fmt.Sprintf("node%d=https://%s", n.Index, n.Address))
	}
	for i, clients := range cluster.FreeAddresses(t, len(c.Nodes)) {
		n := c.Nodes[i]
		own := ca.Issue(nameOf(n), []string{nameOf(n), "*.kvd.test", nameOf(n)}[i])
		n.AsEtcd, n.Flags = true, []string{
			"--listen-peer-urls", "https://" + at("127.0.0.1", n), "--initial-advertise-peer-urls", "https://" + n.Address, "--initial-cluster", strings.Join(members, ","),
			"--listen-client-urls", "http://" + clients, "--advertise-client-urls", "http://" + clients,
			"--peer-cert-file", own.Cert, "--peer-key-file", own.Key, "--peer-trusted-ca-file", ca.Cert, "--peer-client-cert-auth",
		}
	}
	dns.SetFault(testdns.Fault{Delay: 6 * time.Second}) // longer than the handshake may take
	c.Restart(t)
	awaitReady(t, c, c.Nodes...)

	dns.SetFault(testdns.Fault{Failing: true})
	for _, n := range c.Nodes {
		restart(t, c, n)
	}
}

// Another cluster at the last known addresses never takes over a client, and stops a node only once a
// name server confirms those addresses.
func TestAnotherClusterAtOutdatedAddresses(t *testing.T) {
	dns := isolate(t)
	if dns == nil {
		return
	}
	c, other := named(t, dns, 3), cluster.New(t, 2)
	c.Restart(t)
	awaitReady(t, c, c.Nodes...)
	db := c.Client(t)
	put(t, db)
	dns.SetFault(testdns.Fault{Failing: true})
	c.KillAll(t)
	for i, n := range other.Nodes {
		n.Address = at("127.0.0.1", c.Nodes[1+i])
		n.Flags = []string{"--listen", n.Address}
	}
	other.Restart(t)

	n := c.Nodes[0]
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if _, err := db.Put(ctx, []byte("key"), nil); err == nil {
		t.Error("the client has written to the other cluster")
	}
	n.Restart(t)

	dns.SetFault(testdns.Fault{})
	if n.Wait(t) == 0 || !strings.Contains(n.Log(), "belongs to cluster") {
		t.Errorf("the node has not given way:\n%s", n.LogTail())
	}
}

func TestRecoveryWaitsForLookups(t *testing.T) {
	dns := isolate(t)
	if dns == nil {
		return
	}
	c := named(t, dns, 3)
	c.Restart(t)
	awaitReady(t, c, c.Nodes...)
	n := c.Nodes[0]
	n.Stop(t)
	if err := os.RemoveAll(n.File(dial.FileName)); err != nil {
		t.Fatal(err)
	}
	dns.SetFault(testdns.Fault{Delay: 3 * time.Second})
	if r := cluster.Run(t, nil, c.Binaries.KVD, "recover", "--data", n.Data); r.Code == 0 || !strings.Contains(r.Stderr, "is not lost") {
		t.Fatalf("the recovery has overlooked the running nodes: %v", r)
	}
}
