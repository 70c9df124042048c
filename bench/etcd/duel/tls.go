package main

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/kv"
)

// certificates are those of a run with -tls, the same for etcd and kvd. With the zero value connections are plain.
type certificates struct {
	node, client string      // folders
	config       *tls.Config // of that client, for etcd's client and HTTP
}

// makeCertificates makes them in a directory, for the servers on a ground.
func makeCertificates(dir string, g *ground) (certificates, error) {
	c, caDir := certificates{node: filepath.Join(dir, "certs-node"), client: filepath.Join(dir, "certs-client")}, filepath.Join(dir, "ca")
	root, err := certs.MakeCA(certs.Request{Dir: caDir})
	if err != nil {
		return c, err
	}
	ca, err := certs.OpenAuthority(caDir)
	if err != nil {
		return c, err
	}
	var hosts []string
	for i := 0; i < nodes && g.late(); i++ {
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

// url is that of a server's address.
func (c certificates) url(address string) string {
	if c.config == nil {
		return "http://" + address
	}
	return "https://" + address
}
