package certs_test

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/internal/transport/certs"
)

func openFiles(t *testing.T, f certs.Files) *certs.Folder {
	t.Helper()
	folder, err := certs.OpenFiles(f)
	if err != nil {
		t.Fatal(err)
	}
	return folder
}

// meet connects the dialer to the server over loopback. It returns the peer that the server sees,
// or the errors of both sides.
func meet(t *testing.T, server *certs.Folder, d *certs.Dialer) (certs.Peer, string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed := make(chan error, 1)
	go func() {
		c, err := d.Dial(t.Context(), certs.TCP, l.Addr().String())
		if err == nil {
			_, _ = io.Copy(io.Discard, c)
			_ = c.Close()
		}
		dialed <- err
	}()
	plain, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	c, err := certs.NewAcceptor(server).Accept(plain, nil, nil, time.Now().Add(time.Minute), nil)
	_ = plain.Close()
	if dialErr := <-dialed; dialErr != nil {
		return certs.Peer{}, "dialer: " + dialErr.Error()
	}
	if err != nil {
		return certs.Peer{}, "server: " + err.Error()
	}
	return certs.PeerOfConn(c), ""
}

func TestFilesDecideWhoConnects(t *testing.T) {
	ca := testpki.NewCA(t)
	own, alice, local, remote := ca.Issue("own", "127.0.0.1"), ca.Issue("alice"), ca.Issue("local", "localhost"), ca.Issue("remote", "192.0.2.1")
	node := func(name string) certs.Peer {
		return certs.Peer{Encrypted: true, Node: true, Name: name, Unverified: name == ""}
	}
	for _, c := range []struct {
		name    string
		rules   certs.Files
		caller  *testpki.Pair
		dialing certs.Files
		want    certs.Peer
		refusal string
	}{
		{name: "the peer port makes a node", rules: certs.Files{Role: certs.RoleNode}, caller: alice, want: node("alice")},
		{name: "another CA", rules: certs.Files{Role: certs.RoleNode}, caller: testpki.NewCA(t).Issue("alice"), refusal: "unknown authority"},
		{name: "no certificate", rules: certs.Files{Role: certs.RoleNode}, refusal: "didn't provide a certificate"},
		{name: "a client port makes no node", rules: certs.Files{Role: certs.RoleUser}, caller: ca.Issue("bob", certs.NodeName), want: certs.Peer{Encrypted: true, Name: "bob"}},
		{name: "a name counts only if asked for", caller: ca.Issue("root", certs.NodeName), want: certs.Peer{Encrypted: true}},
		{name: "allowed name", rules: certs.Files{Role: certs.RoleNode, AllowedNames: []string{"x", "alice"}}, caller: alice, want: node("alice")},
		{name: "other name", rules: certs.Files{AllowedNames: []string{"x"}}, caller: alice, refusal: "not among the allowed names"},
		{name: "allowed host", rules: certs.Files{Role: certs.RoleNode, AllowedHosts: []string{"localhost"}}, caller: local, want: node("local")},
		{name: "other host", rules: certs.Files{AllowedHosts: []string{"localhost"}}, caller: remote, refusal: "none of the allowed hosts"},
		{name: "revoked", rules: certs.Files{CRL: ca.Revoke(alice)}, caller: alice, refusal: "is revoked"},
		{name: "not revoked", rules: certs.Files{Role: certs.RoleNode, CRL: ca.Revoke(alice)}, caller: local, want: node("local")},
		{name: "source by address", rules: certs.Files{Role: certs.RoleNode, CheckSource: true}, caller: own, want: node("own")},
		{name: "source by name", rules: certs.Files{Role: certs.RoleNode, CheckSource: true}, caller: local, want: node("local")},
		{name: "source not named", rules: certs.Files{Role: certs.RoleNode, CheckSource: true}, caller: alice, want: node("alice")},
		{name: "other source", rules: certs.Files{CheckSource: true}, caller: remote, refusal: "comes from 127.0.0.1"},
		{name: "old version", rules: certs.Files{MinVersion: tls.VersionTLS13}, caller: alice, dialing: certs.Files{MaxVersion: tls.VersionTLS12}, refusal: "protocol version"},
		{
			name: "other suite", rules: certs.Files{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384}}, caller: alice,
			dialing: certs.Files{CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}}, refusal: "handshake failure",
		},
		{name: "separate certificate for dialing", rules: certs.Files{Role: certs.RoleNode}, caller: alice, dialing: certs.Files{DialCert: local.Cert, DialKey: local.Key}, want: node("local")},
		{name: "server for another host", rules: certs.Files{Cert: remote.Cert, Key: remote.Key}, caller: alice, refusal: "not 127.0.0.1"},
		{name: "revoked server", caller: alice, dialing: certs.Files{CRL: ca.Revoke(own)}, refusal: "is revoked"},
		{name: "server of another name", caller: alice, dialing: certs.Files{AllowedNames: []string{"alice"}}, refusal: "not among the allowed names"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.rules.CA = ca.Cert; c.rules.Cert == "" {
				c.rules.Cert, c.rules.Key = own.Cert, own.Key
			}
			d := certs.DialerOf(&tls.Config{InsecureSkipVerify: true})
			if c.caller != nil {
				c.dialing.CA, c.dialing.Cert, c.dialing.Key = ca.Cert, c.caller.Cert, c.caller.Key
				d = openFiles(t, c.dialing).NodeDialer(nil)
			}
			got, refusal := meet(t, openFiles(t, c.rules), d)
			if got != c.want || !strings.Contains(refusal, c.refusal) {
				t.Errorf("got %+v, %q; want %+v, %q", got, refusal, c.want, c.refusal)
			}
		})
	}
}

// TestOwnRulesNeedTheNodeName checks that etcd's rules apply only where they are asked for.
func TestOwnRulesNeedTheNodeName(t *testing.T) {
	ca := testpki.NewCA(t)
	member := ca.Issue("member", "127.0.0.1")
	server := openFiles(t, certs.Files{Cert: member.Cert, Key: member.Key, CA: ca.Cert, Role: certs.RoleNode})
	for caFile, trusted := range map[string]bool{certs.CAFile: false, certs.PeerCAFile: true} {
		dir := t.TempDir()
		for name, target := range map[string]string{caFile: ca.Cert, certs.CertFile: member.Cert, certs.KeyFile: member.Key} {
			if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := certs.OpenNode(dir); err == nil {
			t.Errorf("with %s, a node takes a certificate without its name", caFile)
		}
		client, err := certs.OpenClient(dir)
		if err != nil {
			t.Fatal(err)
		}
		if peer, refusal := meet(t, server, client.ClientDialer(func(error) {})); peer.Node != trusted {
			t.Errorf("with %s: %+v, %s", caFile, peer, refusal)
		}
	}
	ours := certstest.New(t)
	node, err := certs.OpenNode(ours.Node())
	if err != nil {
		t.Fatal(err)
	}
	user := ours.Client("alice")
	d := openFiles(t, certs.Files{CA: filepath.Join(user, certs.CAFile), Cert: filepath.Join(user, certs.CertFile), Key: filepath.Join(user, certs.KeyFile)}).NodeDialer(nil)
	if peer, refusal := meet(t, node, d); peer != (certs.Peer{Encrypted: true, Name: "alice"}) {
		t.Errorf("a user who dials as a node is %+v, %s", peer, refusal)
	}
}

func TestFilesReload(t *testing.T) {
	ca := testpki.NewCA(t)
	own, alice := ca.Issue("own", "127.0.0.1"), ca.Issue("alice")
	crl := ca.Revoke(ca.Issue("other"))
	server := openFiles(t, certs.Files{Cert: own.Cert, Key: own.Key, CA: ca.Cert, CRL: crl})
	d := openFiles(t, certs.Files{Cert: alice.Cert, Key: alice.Key, CA: ca.Cert}).NodeDialer(nil)
	if err := os.Rename(ca.Revoke(alice), crl); err != nil {
		t.Fatal(err)
	}
	if changed, err := server.Reload(); !changed || err != nil {
		t.Fatalf("a new list: changed is %v, %v", changed, err)
	}
	// A writer that truncates the file first must not lift the revocation.
	if err := os.Truncate(crl, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := server.Reload(); err == nil {
		t.Error("an empty list is accepted")
	}
	if _, refusal := meet(t, server, d); !strings.Contains(refusal, "is revoked") {
		t.Errorf("the revoked certificate gets %q", refusal)
	}
}

func TestSelfSigned(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "peer")
	f := certs.Files{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), SelfSigned: true, Role: certs.RoleNode}
	if err := certs.MakeSelfSigned(f, []string{"localhost"}, time.Hour); err != nil {
		t.Fatal(err)
	}
	folder := openFiles(t, f)
	if err := certs.MakeSelfSigned(f, nil, time.Hour); err != nil {
		t.Fatal(err)
	}
	if changed, err := folder.Reload(); changed || err != nil {
		t.Errorf("the second start: changed is %v, %v", changed, err)
	}
	if peer, refusal := meet(t, folder, folder.NodeDialer(nil)); !peer.Node {
		t.Errorf("%+v, %s", peer, refusal)
	}
}
