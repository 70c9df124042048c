package encryption

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/relay"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// say is all that a node answers to some bytes; without a configuration they are sent plain.
func say(t *testing.T, config *tls.Config, n *cluster.Node, words string) string {
	c := must(certs.DialerOf(config).Dial(t.Context(), certs.TCP, n.Address))
	defer c.Close()
	check(c.SetDeadline(time.Now().Add(cluster.Patience)))
	must(io.WriteString(c, words))
	return string(must(io.ReadAll(c)))
}

// A node's tunnel may carry a link, so it admits the same callers.
func TestClientCertificateOpensNoTunnelOfANode(t *testing.T) {
	c := cluster.StartSecure(t, 1)
	n := c.Nodes[0]
	for _, user := range []string{"admin", "app", ""} {
		want(t, say(t, configOf(c.Certs(user)), n, relay.NodeMagic), "only nodes may")
	}
	want(t, say(t, nil, n, relay.NodeMagic), "encrypted connections only")

	node := certs.DialerOf(configOf(c.CA.Node()))
	for _, x := range []struct {
		magic   string
		request relay.Request
		answer  string
	}{
		{relay.NodeMagic, relay.Request{Target: "1"}, "instead of a kvd handshake"},
		{relay.NodeMagic, relay.Request{Target: "1", Forwarded: true, Plain: true}, "encrypted connections only"},
		{relay.NodeMagic, relay.Request{Target: "2"}, "does not know node 2"},
		{relay.NodeMagic, relay.Request{Target: "2", Forwarded: true}, "expected node 2"},
		{relay.NodeMagic, relay.Request{Target: n.Address}, "by its ID"},
		{relay.Magic, relay.Request{Target: n.Address}, "only the protocols of clients"},
	} {
		tunnels := relay.Dialer{Magic: x.magic, Certs: node, Connect: certs.TCP, Verify: func(string, uint64) *kv.Error { return nil }}
		inner, err := node.Dial(t.Context(), func(ctx context.Context, address string) (net.Conn, error) {
			return tunnels.Open(ctx, address, x.request)
		}, n.Address)
		if err != nil {
			want(t, err.Error(), x.answer)
			continue
		}
		check(inner.SetDeadline(time.Now().Add(cluster.Patience)))
		must(io.WriteString(inner, "KVDX\x00\x00\x00\x05hello"))
		want(t, string(must(io.ReadAll(inner))), x.answer)
		_ = inner.Close()
	}
}

// Only of a node is the greeting even looked at, whether or not plain connections are taken too.
func TestClientCertificateOpensNoLink(t *testing.T) {
	const greeting = "KVDX\x00\x00\x00\x05hello"
	for _, flags := range [][]string{nil, {"--insecure"}} {
		c := cluster.StartSecure(t, 1, flags...)
		n := c.Nodes[0]
		want(t, say(t, configOf(c.CA.Node()), n, greeting), "instead of a kvd handshake")
		for _, user := range []string{"admin", "app", ""} {
			want(t, say(t, configOf(c.Certs(user)), n, greeting), "only nodes may")
		}
		want(t, metrics(n), `kind="link",port="listen",reason="not_node"\} 3`)
		if flags == nil {
			want(t, say(t, nil, n, greeting), "encrypted connections only")
		}
	}
}

func TestMistakesOfClients(t *testing.T) {
	c := cluster.StartSecure(t, 1)
	n, other := c.Nodes[0], certstest.New(t)
	foreign, expired := other.Client("admin"), c.Certs("admin")
	write(foreign, "ca.crt", read(c.CA.Dir, "ca.crt"))
	must(c.CA.MakeClient(certs.Request{Dir: expired, Renew: true, Lifetime: -time.Minute}, ""))
	for dir, words := range map[string]string{
		other.Client("admin"): "not trusted here: use the ca.crt",
		foreign:               "rejected our certificate.*kvd cert",
		expired:               "expired at.*--renew",
	} {
		wantExit(t, c.CLI(t, "--timeout", "1h", "--certs", dir, "get", "k"), 7, words)
	}
	plain := cluster.Run(t, nil, c.Binaries.KVCLI, "--target", n.Address, "--timeout", "1h", "get", "k")
	wantExit(t, plain, 7, "encrypted connections only: give --certs")
	wantExit(t, c.CLI(t, "--certs", t.TempDir(), "get", "k"), 2, "ca.crt is missing")
	wantExit(t, cluster.Start(t, 1).CLI(t, "--timeout", "1h", "--certs", c.ClientCerts, "get", "k"), 7, "does not use TLS: start that node with --certs")

	for range 50 {
		want(t, say(t, nil, n, wire.PipeMagic), "encrypted connections only")
	}
	want(t, metrics(n), `kind="pipe",port="listen",reason="plain"\} 50`)
	want(t, metrics(n), `reason="certificate"\} [1-9]`)
	if lines := strings.Count(n.Log(), "reason=plain"); lines == 0 || lines > 3 {
		t.Errorf("the log has %d lines on plain connections", lines)
	}
}

func TestOneNodeThatDoesNotFitFailsNoClient(t *testing.T) {
	secure, foreign, plain := cluster.StartSecure(t, 1), cluster.StartSecure(t, 1), cluster.Start(t, 1)
	for _, pair := range [][2]*cluster.Cluster{{secure, foreign}, {secure, plain}, {plain, secure}} {
		for range 6 { // the node that is asked first is drawn
			pair[0].MustCLI(t, "--target", pair[0].Target()+","+pair[1].Target(), "keyspace", "list")
		}
	}
}

func TestWithTLSOpensPipes(t *testing.T) {
	c := cluster.StartSecure(t, 1)
	db := c.Client(t, client.WithTLS(configOf(c.ClientCerts)))
	must(db.Put(t.Context(), []byte("k"), []byte("v")))
	want(t, metrics(c.Nodes[0]), `kvd_connections\{kind="pipe",port="listen",tls="yes"\} 1`)
	large := strings.Repeat("0123456", 1<<20) // sent in steps, on a second pipe
	must(db.Put(t.Context(), []byte("large"), []byte(large)))
	if got := must(db.Get(t.Context(), []byte("large"))); string(got.Value) != large {
		t.Error("a large value changed")
	}
}

func TestSettings(t *testing.T) {
	c := cluster.New(t, 1)
	c.Secure(t)
	node := c.Nodes[0].Certs
	write(c.Dir, "kvd.toml", fmt.Sprintf("certs = %q", node))
	ofCLI := []string{"KVD_CERTS=" + c.ClientCerts, "KVD_USER=app", "KVD_TOKEN=secret", "KVD_TOKEN_FILE=token"}
	for _, s := range []struct {
		env   []string
		flag  string
		code  int
		words string
	}{
		{nil, "--dev", 2, "--certs.*--insecure"},
		{nil, "--certs=", 2, "--certs.*empty"},
		{nil, "--insecure", 0, "ok"},
		{nil, "--certs=" + c.ClientCerts, 2, `client certificate for "admin".*kvd cert node`},
		{[]string{"KVD_CERTS=" + node}, "--dev", 0, "^ok\n$"},
		{ofCLI, "--certs=" + node, 0, "^ok\n$"},
		{ofCLI, "--config=" + filepath.Join(c.Dir, "kvd.toml"), 0, "^ok\n$"},
		{ofCLI, "--listen=127.0.0.1:0", 2, "client certificate.*KVD_CERTS"},
		{ofCLI, "--dev", 2, "client certificate.*KVD_CERTS"},
	} {
		wantExit(t, cluster.Run(t, s.env, c.Binaries.KVD, "config", "check", "--data", c.Dir, "--listen", ":7411", s.flag), s.code, s.words)
	}
	wantExit(t, kvd(t, c, "cert", "ca"), 2, "--out")
	wantExit(t, kvd(t, c, "cert", "node", "--out", c.Dir), 2, "--ca")
	wantExit(t, kvd(t, c, "cert", "ca", "--out", c.Dir, "--lifetime", "1y"), 2, "like 90d")
}

func TestFirstStartWithTwoCAs(t *testing.T) {
	c := cluster.New(t, 2)
	c.Secure(t)
	c.Nodes[1].Certs = certstest.New(t).Node()
	for _, n := range c.Nodes {
		n.Launch(t)
	}
	c.Eventually(t, "the log tells", func() error { return has(c.Nodes[0].Log(), "cannot query a node in --join.*CA that is not trusted") })
}

func TestRecoverAsksWhetherNodesAreLost(t *testing.T) {
	c := cluster.StartSecure(t, 3)
	c.WaitHealthy(t)
	n := c.Nodes[0]
	n.Stop(t)
	wantExit(t, kvd(t, c, "recover", "--data", n.Data), 7, "may not be lost.*--certs")
	wantExit(t, kvd(t, c, "recover", "--data", n.Data, "--certs", n.Certs), 7, "is not lost")
}

func TestAdminPort(t *testing.T) {
	c := cluster.StartSecure(t, 1)
	n, nobody := c.Nodes[0], configOf(c.Certs(""))
	c.MustCLI(t, "user", "add", "app")
	for _, path := range []string{"/livez", "/readyz", "/metrics"} {
		for _, scheme := range []string{"http://", "https://"} {
			c.Eventually(t, scheme+path, func() error { return has(get(nobody, scheme+n.Admin+path), "^200") })
		}
	}
	token := strings.TrimSpace(c.MustCLI(t, "user", "token", "admin"))
	for _, path := range []string{"/debug/pprof/", "/debug/pprof/heap", "/debug/pprof/cmdline"} {
		want(t, get(configOf(c.ClientCerts), "https://"+n.Admin+path), "^200")
		want(t, get(nobody, "https://admin:"+token+"@"+n.Admin+path), "^200")
		want(t, get(configOf(c.Certs("app")), "https://"+n.Admin+path), "^40[13]")
		want(t, get(nobody, "https://"+n.Admin+path), "^401")
		want(t, get(nobody, "http://"+n.Admin+path), "^40[13]")
	}
}
