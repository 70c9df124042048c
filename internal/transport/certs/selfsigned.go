package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"os"
	"path/filepath"
	"time"
)

// MakeSelfSigned writes a key and a self-signed certificate for the hosts to the paths f.Key and
// f.Cert, which must be in one directory. It does nothing if the certificate exists.
func MakeSelfSigned(f Files, hosts []string, lifetime time.Duration) error {
	if _, err := os.Stat(f.Cert); err == nil {
		return nil
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	t := &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{"etcd"}, SerialNumber: rand.Text()},
		NotBefore: time.Now().Add(-backdate), NotAfter: time.Now().Add(lifetime),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else if hostName.MatchString(h) {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	c, err := sign(t, t, key, key)
	if err != nil {
		return err
	}
	_ = os.Remove(f.Key) // exists only if a crash came between the two files
	r := Request{Dir: filepath.Dir(f.Cert)}
	if err := r.writeKey(filepath.Base(f.Key), key); err != nil {
		return err
	}
	return r.replace(filepath.Base(f.Cert), encode(c.Raw))
}
