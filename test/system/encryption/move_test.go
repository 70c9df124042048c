package encryption

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// bank is `kvcli bench run --workload bank` in a keyspace of its own.
type bank struct {
	cluster  *cluster.Cluster
	keyspace string
	process  *child.Process
}

func startBank(t *testing.T, c *cluster.Cluster, keyspace string) *bank {
	b := &bank{cluster: c, keyspace: keyspace}
	c.MustCLI(t, "keyspace", "create", keyspace, "--scheme", "hash", "--partitions", "4")
	cmd := exec.Command(c.Binaries.KVCLI, "--target", c.Target(), "--keyspace", keyspace, "--timeout", "1m",
		"bench", "run", "--workload", "bank", "--workers", "4", "--no-warmup", "--duration", "10m", "--json", b.file(".json"))
	if c.ClientCerts != "" {
		cmd.Args = append(cmd.Args, "--certs", c.ClientCerts)
	}
	cmd.Env = cluster.Environment()
	b.process = must(child.Start(cmd, child.Options{Log: b.file(".log")}))
	t.Cleanup(b.process.Kill)
	c.Eventually(t, "the accounts are there", func() error { return has(c.MustCLI(t, "--keyspace", keyspace, "count"), `\b1\d\d\b`) })
	b.awaitTransfer(t)
	return b
}

func (b *bank) file(ending string) string { return filepath.Join(b.cluster.Dir, b.keyspace+ending) }

func (b *bank) awaitTransfer(t *testing.T) {
	accounts := func() string { return b.cluster.MustCLI(t, "--keyspace", b.keyspace, "scan") }
	before := accounts()
	b.cluster.Eventually(t, "money moves", func() error {
		if accounts() == before {
			return errors.New(read(b.file(".log")))
		}
		return nil
	})
}

// stop insists that transfers and audits have met nothing but retries.
func (b *bank) stop(t *testing.T) {
	check(b.process.Signal(syscall.SIGINT))
	must(b.process.Wait(cluster.Patience))
	var r load.Result
	check(json.Unmarshal([]byte(read(b.file(".json"))), &r))
	t.Logf("%s: %d transfers, longest gap %.0f ms", b.keyspace, r.Total.Ops, r.Total.LongestGapMS)
	if r.Total.Ops == 0 || len(r.Beside) == 0 || r.Beside[0].Ops == 0 || r.Total.Errors != 0 || len(r.Errors) != 0 || r.Violations != 0 {
		t.Errorf("%s: errors %+v, violations %v", b.keyspace, r.Errors, r.ViolationExamples)
	}
	// A run that is interrupted makes no last audit. This one fails unless all money is there.
	b.cluster.MustCLI(t, "--keyspace", b.keyspace, "bench", "run", "--workload", "bank", "--skip-load", "--workers", "1", "--operations", "1")
}

func restart(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	if code := n.Stop(t); code != 0 {
		t.Errorf("node %d ended with %d", n.Index, code)
	}
	n.Restart(t)
	c.Eventually(t, "the node is ready", func() error { return n.Serving(t.Context()) })
}

func TestFromPlainToEncryptedUnderLoad(t *testing.T) {
	c := cluster.Start(t, 3)
	plain := startBank(t, c, "plain")
	c.Secure(t)
	c.ClientCerts = ""
	for _, n := range c.Nodes {
		n.Flags = []string{"--insecure"}
		restart(t, c, n)
		plain.awaitTransfer(t)
	}

	c.ClientCerts = c.Certs("admin")
	encrypted := startBank(t, c, "encrypted")
	plain.stop(t)
	for _, n := range c.Nodes {
		c.Eventually(t, "all connections are encrypted", func() error {
			if left := regexp.MustCompile(`kvd_connections\{.*port="listen",tls="no"\} [1-9]`).FindString(metrics(n)); left != "" {
				return errors.New(left)
			}
			return has(metrics(n), `kvd_connections\{kind="link",port="listen",tls="yes"\} 2`)
		})
	}
	want(t, metrics(c.Nodes[0])+metrics(c.Nodes[1])+metrics(c.Nodes[2]), `kind="pipe",port="listen",tls="yes"\} [1-9]`)

	for _, n := range c.Nodes {
		n.Flags = nil
		restart(t, c, n)
		encrypted.awaitTransfer(t)
	}
	encrypted.stop(t)
	c.Check(t)
	wantExit(t, cluster.Run(t, nil, c.Binaries.KVCLI, "--target", c.Target(), "get", "k"), 7, "encrypted connections only")

	// A node that has lost its disk joins, and gets snapshots.
	c.Nodes[2].Kill(t)
	c.Nodes[2].Wipe(t)
	c.Nodes[2].Restart(t)
	awaitMetric(t, c, c.Nodes[2], `kvd_snapshots_total\{direction="received"\} [1-9]`)
}

func TestBesideANodeWithoutTLS(t *testing.T) {
	c := cluster.New(t, 3, "--insecure")
	c.Secure(t)
	old, admin := c.Nodes[0], c.ClientCerts
	old.Certs, c.ClientCerts = "", ""
	c.Restart(t)
	for _, n := range c.Nodes[1:] {
		awaitMetric(t, c, n, fmt.Sprintf(`kvd_peer_up\{\w+="%d"\} 1`, old.ID))
		awaitMetric(t, c, n, `kvd_connections\{kind="link",port="listen",tls="yes"\} 1`)
	}
	wantExit(t, c.CLI(t, "put", "k", "v"), 0, "version")
	wantExit(t, c.CLI(t, "--certs", admin, "--target", old.Address, "get", "k"), 7, "does not use TLS")
	for range 8 { // the node that is asked first is drawn
		c.MustCLI(t, "--certs", admin, "keyspace", "list")
	}
}

func TestChangeOfCA(t *testing.T) {
	c := cluster.StartSecure(t, 3)
	running, stale := c.Client(t), c.Certs("admin")
	oldCA, newDir := read(c.CA.Dir, "ca.crt"), filepath.Join(c.Dir, "ca2")
	wantExit(t, kvd(t, c, "cert", "ca", "--out", newDir), 0, "a CA")
	newCA := read(newDir, "ca.crt")
	everywhere := func(change func(kind, dir string)) {
		change("client", c.ClientCerts)
		for _, n := range c.Nodes {
			before := len(n.Log())
			change("node", n.Certs)
			n.Hangup(t)
			c.Eventually(t, "the node has read its files", func() error { return has(n.Log()[before:], "loaded new certificates") })
			c.MustCLI(t, "--target", n.Address, "put", "k", "v")
		}
	}
	everywhere(func(_, dir string) { write(dir, "ca.crt", newCA+oldCA) })
	everywhere(func(kind, dir string) {
		wantExit(t, kvd(t, c, "cert", kind, "--ca", newDir, "--out", dir, "--renew"), 0, "valid until")
	})
	everywhere(func(_, dir string) { write(dir, "ca.crt", newCA) })
	write(stale, "ca.crt", newCA)
	wantExit(t, c.CLI(t, "--certs", stale, "get", "k"), 7, "rejected our certificate")
	for _, n := range c.Nodes { // all connections are made anew
		restart(t, c, n)
	}
	if _, err := running.Put(t.Context(), []byte("k"), []byte("w")); err != nil {
		t.Errorf("a client that has run all the time: %v", err)
	}
}

func TestRenewalWithoutASignal(t *testing.T) {
	c := cluster.StartSecure(t, 1)
	n := c.Nodes[0]
	wantExit(t, kvd(t, c, "cert", "node", "--ca", c.CA.Dir, "--out", n.Certs, "--renew", "--lifetime", "1h"), 0, "localhost")
	awaitMetric(t, c, n, `kvd_certificate_expires_seconds\{certificate="node"\} 3\d\d\d\b`)
	write(n.Certs, "tls.key", "half a key")
	n.Hangup(t)
	for _, line := range []string{"expires soon", "keeping the old ones.*tls.key"} {
		c.Eventually(t, "the log tells", func() error { return has(n.Log(), line) })
	}
	c.MustCLI(t, "put", "k", "v")
}
