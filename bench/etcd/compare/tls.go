package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// certificates holds the certificates that etcd and kvd share with -tls. The zero value means
// plaintext connections.
type certificates struct {
	node, client string      // directories
	config       *tls.Config // uses the client certificate, for etcd's client and HTTP
}

// makeCertificates creates a CA, a client certificate and a node certificate for the hosts of g,
// all under dir.
func makeCertificates(dir string, g *network) (certificates, error) {
	c, caDir := certificates{node: filepath.Join(dir, "certs-node"), client: filepath.Join(dir, "certs-client")}, filepath.Join(dir, "ca")
	root, err := certs.MakeCA(certs.Request{Dir: caDir})
	if err != nil {
		return c, err
	}
	ca, err := certs.OpenAuthority(caDir)
	if err != nil {
		return c, err
	}
	var hosts []string // the client is included because it also connects to the peer URLs of kvd etcd
	for i := 0; i <= g.clientHost() && g.delayed(); i++ {
		hosts = append(hosts, g.host(i).Address())
	}
	if _, err := ca.MakeNode(certs.Request{Dir: c.node}, hosts...); err != nil {
		return c, err
	}
	if _, err := ca.MakeClient(certs.Request{Dir: c.client}, kv.UserAdmin); err != nil { // etcd checks no grants either
		return c, err
	}
	pair, err := tls.LoadX509KeyPair(filepath.Join(c.client, certs.CertFile), filepath.Join(c.client, certs.KeyFile))
	c.config = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	c.config.RootCAs.AddCert(root)
	return c, err
}

// url returns the HTTP or HTTPS URL for a server address.
func (c certificates) url(address string) string {
	if c.config == nil {
		return "http://" + address
	}
	return "https://" + address
}

// asPeer returns the certificates with which kvd's client reaches the peer URLs of kvd etcd. It
// creates their directory.
func (c certificates) asPeer(dir string) (certificates, error) {
	if c.config == nil {
		return c, nil
	}
	c.client = dir
	if err := os.CopyFS(dir, os.DirFS(c.node)); err != nil {
		return c, err
	}
	if err := os.Chmod(filepath.Join(dir, certs.KeyFile), 0o600); err != nil {
		return c, err
	}
	return c, os.Rename(filepath.Join(dir, certs.CAFile), filepath.Join(dir, certs.PeerCAFile))
}
