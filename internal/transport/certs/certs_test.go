package certs_test

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func read(dir, name string) string { return string(must(os.ReadFile(filepath.Join(dir, name)))) }

// with replaces a file of a folder, and returns the folder.
func with(dir, name, text string) string {
	return must(dir, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func second[T any](_ T, err error) error { return err }

func pairOf(dir string) []tls.Certificate {
	return []tls.Certificate{must(tls.X509KeyPair([]byte(read(dir, certs.CertFile)), []byte(read(dir, certs.KeyFile))))}
}

// past renews a certificate as one that has expired.
func past(dir string) certs.Request {
	return certs.Request{Dir: dir, Renew: true, Lifetime: -time.Minute}
}

func TestNoKeyIsOverwritten(t *testing.T) {
	ca := certstest.New(t)
	node, client := ca.Node(), ca.Client("app")
	keys := func() string {
		for dir, name := range map[string]string{ca.Dir: certs.CAKeyFile, node: certs.KeyFile, client: certs.KeyFile} {
			if mode := must(os.Stat(filepath.Join(dir, name))).Mode(); mode != 0o600 {
				t.Errorf("%s has mode %v", name, mode)
			}
		}
		return read(ca.Dir, certs.CAKeyFile) + read(node, certs.KeyFile) + read(client, certs.KeyFile)
	}
	before := keys()
	wantError(t, second(certs.MakeCA(certs.Request{Dir: ca.Dir})), "--renew")
	wantError(t, second(certs.MakeCA(certs.Request{Dir: node})), "already exists")
	wantError(t, second(ca.MakeNode(certs.Request{Dir: node})), "--renew")
	wantError(t, second(ca.MakeNode(certs.Request{Dir: ca.Dir})), "contains a CA key")
	wantError(t, second(ca.MakeNode(certs.Request{Dir: client, Renew: true})), "contains a client certificate")
	wantError(t, second(ca.MakeClient(certs.Request{Dir: node, Renew: true}, "")), "contains a node certificate")
	wantError(t, second(ca.MakeClient(certs.Request{Dir: client, Renew: true}, "admin")), `user "app"`)
	must(certs.MakeCA(certs.Request{Dir: ca.Dir, Renew: true}))
	must(ca.MakeClient(certs.Request{Dir: client, Renew: true}, ""))
	if keys() != before {
		t.Error("a key has changed")
	}
	if _, err := certs.OpenNode(with(node, certs.CAFile, read(ca.Dir, certs.CAFile))); err != nil {
		t.Errorf("the renewed CA does not vouch for what it has signed: %v", err)
	}
}

func TestNames(t *testing.T) {
	ca, r := certstest.New(t), certs.Request{Dir: t.TempDir()}
	wantError(t, second(ca.MakeClient(r, certs.NodeName)), "cannot be a user name")
	wantError(t, second(ca.MakeClient(r, "a\nb")), "printable")
	wantError(t, second(ca.MakeNode(r, "db1:7411")), "without scheme or port")
	must(ca.MakeNode(r, "DB1.example", "10.0.0.1", "*.kvd.svc"))
	r.Renew, r.Lifetime = true, 2*certs.CALifetimeDefault
	renewed := must(ca.MakeNode(r))
	for _, name := range []string{certs.NodeName, "db1.example", "10.0.0.1", "kvd-0.kvd.svc", "localhost", "127.0.0.1", "::1"} {
		if err := renewed.VerifyHostname(name); err != nil {
			t.Error(err)
		}
	}
	if own, ca := must(certs.OpenNode(r.Dir)).Expires(); !own.Equal(ca) {
		t.Errorf("the certificate expires at %v, its CA at %v", own, ca)
	}
}

func TestFoldersThatDoNotFit(t *testing.T) {
	ca, other := certstest.New(t), certstest.New(t)
	expired, root := ca.Node(), read(ca.Dir, certs.CAFile)
	must(ca.MakeNode(past(expired)))
	for want, dir := range map[string]string{
		"ca.crt is missing":     t.TempDir(),
		"tls.crt is missing":    ca.Client(""),
		`certificate for "app"`: ca.Client("app"),
		"expired at":            expired,
		"does not match":        with(ca.Node(), certs.KeyFile, read(ca.Node(), certs.KeyFile)),
		"cannot verify":         with(other.Node(), certs.CAFile, root),
		"truncated":             with(ca.Node(), certs.CAFile, root+root[:100]),
	} {
		wantError(t, second(certs.OpenNode(dir)), want)
	}
}

func FuzzFolder(f *testing.F) {
	dir := certstest.New(f).Node()
	f.Add(read(dir, certs.CAFile), read(dir, certs.CertFile), read(dir, certs.KeyFile))
	f.Fuzz(func(t *testing.T, ca, cert, key string) {
		dir := with(with(with(t.TempDir(), certs.CAFile, ca), certs.CertFile, cert), certs.KeyFile, key)
		if _, err := certs.OpenNode(dir); err == nil && certs.IsClientFolder(dir) {
			t.Error("a folder is both a node's and a client's")
		}
	})
}
