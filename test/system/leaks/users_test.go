package leaks

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const owner = mark + "-user"

// furnish creates the keyspace staff, with marked boundaries around and among the prefixes "b/" and "y/".
func furnish(t *testing.T, c *cluster.Cluster) *client.Client {
	ctx, admin := t.Context(), c.Client(t).In("staff")
	ok(t, admin.Admin().CreateKeyspace(ctx, "staff", client.ByRange([]byte("a/"+mark), []byte("b/5"), []byte("m/"+mark), []byte("z/"+mark))))
	ok(t, admin.Admin().CreateKeyspace(ctx, "hashed", client.ByHash(2)))
	c.MustCLI(t, "--keyspace", "staff", "split", "n/"+mark)
	c.MustCLI(t, "--keyspace", "hashed", "split", "n/"+mark)
	ok(t, admin.Admin().AddUser(ctx, owner))
	c.MustCLI(t, "user", "grant", owner, "write", "staff", "m/"+mark)
	ok(t, with(admin.Put(ctx, []byte("open"), []byte(mark))))
	return admin
}

// work keeps a marked key hot and watched, and holds a marked lock, until the test ends.
func work(t *testing.T, admin, user *client.Client) {
	ctx, cancel := context.WithCancel(t.Context())
	key := []byte("m/" + mark + "/hot")
	ok(t, with(admin.Group(mark+"-lock").Lock(ctx, time.Minute)))
	done := make(chan struct{}, 2)
	go func() {
		defer func() { done <- struct{}{} }()
		for range user.Watch(ctx, client.Prefix(key)) {
		}
	}()
	go func() {
		defer func() { done <- struct{}{} }()
		for range 300 {
			if _, err := user.Put(ctx, key, []byte(mark)); err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() { cancel(); <-done; <-done })
}

func adminHTTP(t *testing.T, c *cluster.Cluster) *http.Client {
	ca, err := os.ReadFile(filepath.Join(c.ClientCerts, "ca.crt"))
	ok(t, err)
	own, err := tls.LoadX509KeyPair(filepath.Join(c.ClientCerts, "tls.crt"), filepath.Join(c.ClientCerts, "tls.key"))
	ok(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
	config.RootCAs.AppendCertsFromPEM(ca)
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
}

// The node also accepts plain connections, so that the same console has viewers with and without a login.
func TestAdminPortAndFiles(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 1, "--slow-request", "1us", "--insecure")
	n := c.Nodes[0]
	ok(t, os.MkdirAll(n.Data, 0o755))
	c.Secure(t)
	c.Restart(t)
	work(t, furnish(t, c), c.Client(t, client.WithCerts(c.Certs(owner))).In("staff"))
	c.Eventually(t, "the admin sees the marks", func() error {
		return pages(t, adminHTTP(t, c), "https://"+n.Admin).hasMarks(
			"/metrics", "/console/overview.json", "/console/heat.json", "/console/coordination.json", "/console/history.json?keyspace=staff&key=open")
	})
	pages(t, plainHTTP, "http://"+n.Admin).requireUnmarked(t)

	n.Stop(t)
	requirePrivate(t, n.Data)
	openUp(t, n.Data)
	n.Flags = []string{"--console-data", "off"}
	n.Restart(t)
	pages(t, plainHTTP, "http://"+n.Admin).requireUnmarked(t)
	n.Stop(t)
	requirePrivate(t, n.Data)
}

func TestOtherUsers(t *testing.T) {
	t.Parallel()
	c := cluster.StartSecure(t, 1, "--slow-request", "1us")
	ctx, n, admin := t.Context(), c.Nodes[0], furnish(t, c)
	work(t, admin, c.Client(t, client.WithCerts(c.Certs(owner))).In("staff"))
	for _, name := range []string{"guest", "neighbor"} {
		ok(t, admin.Admin().AddUser(ctx, name))
	}
	for _, keyspace := range []string{"staff", "hashed"} {
		c.MustCLI(t, "user", "grant", "neighbor", "write", keyspace, "b/")
		c.MustCLI(t, "user", "grant", "neighbor", "write", keyspace, "y/")
	}
	c.Eventually(t, "the admin sees the marks", func() error {
		return calls(t, dial(t, n.Address, c.ClientCerts)).hasMarks("Topology", "Events", "Clients", "Policy", "slow requests")
	})
	for _, name := range []string{"guest", "neighbor", ""} {
		calls(t, dial(t, n.Address, c.Certs(name))).requireUnmarked(t)
	}
	commands(t, c, "--certs", c.Certs("neighbor")).requireUnmarked(t)
	pages(t, plainHTTP, "http://"+n.Admin).requireUnmarked(t)

	// The neighbor's map must still lead to its keys, also after splits and with further grants.
	seen := make(chan string, 1)
	neighbor := c.Client(t, client.WithCerts(c.Certs("neighbor")), client.WithHooks(client.Hooks{RPC: func(_ context.Context, e client.RPCInfo) {
		if text := fmt.Sprintf("%+v", e.Err); marked(text) && len(seen) == 0 {
			seen <- text
		}
	}}))
	use := func(db *client.Client, prefix string) {
		t.Helper()
		want := []string{prefix + "1", prefix + "9", prefix + "~"}
		ok(t, with(db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for _, key := range want {
				tx.Put([]byte(key), []byte("v"))
			}
			return nil
		})))
		var got []string
		ok(t, db.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
			got = nil
			for pair, err := range s.Scan(ctx, client.Prefix([]byte(prefix))) {
				if err != nil {
					return err
				}
				got = append(got, string(pair.Key))
			}
			return nil
		}))
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, keyspace := range []string{"staff", "hashed"} {
		db := neighbor.In(keyspace)
		use(db, "b/")
		use(db, "y/")
		c.MustCLI(t, "--keyspace", keyspace, "split", "x/"+mark)
		use(db, "y/")
		if _, err := db.Get(ctx, []byte("n/1")); !errors.Is(err, client.ErrDenied) || marked(err.Error()) {
			t.Errorf("a read without a grant: %v", err)
		}
	}
	if len(seen) > 0 {
		t.Errorf("an error has the mark: %s", <-seen)
	}
	c.MustCLI(t, "user", "grant", "neighbor", "write", "staff", "n/")
	for _, prefix := range []string{"n/", "b/", "y/"} {
		use(neighbor.In("staff"), prefix)
	}
}
