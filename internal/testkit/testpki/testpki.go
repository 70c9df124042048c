// Package testpki creates certificates for tests as other tools do: without kvd's names, and as
// single files.
package testpki

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Pair is a certificate with its key. The files are deleted when the test ends.
type Pair struct {
	Cert, Key string // paths

	tb          testing.TB
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// NewCA creates a CA.
func NewCA(tb testing.TB) *Pair { return NewCAUntil(tb, time.Time{}) }

// NewCAUntil creates a CA that expires at the given time, or in a year if that is zero.
func NewCAUntil(tb testing.TB, end time.Time) *Pair {
	return create(tb, nil, &x509.Certificate{
		Subject: pkix.Name{CommonName: "CA " + rand.Text()}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		NotAfter: end,
	})
}

// Issue creates a certificate for servers and clients, which is valid for the hosts.
func (ca *Pair) Issue(name string, hosts ...string) *Pair {
	t := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	return create(ca.tb, ca, t)
}

// Revoke returns the path of a revocation list in DER that names the certificate.
func (ca *Pair) Revoke(p *Pair) string {
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1),
		RevokedCertificateEntries: []x509.RevocationListEntry{
			{SerialNumber: p.certificate.SerialNumber, RevocationTime: time.Now()},
		},
	}, ca.certificate, ca.key)
	check(ca.tb, err)
	return write(ca.tb, der)
}

// Replace moves the files of next to the paths of p.
func (p *Pair) Replace(next *Pair) {
	check(p.tb, os.Rename(next.Key, p.Key))
	check(p.tb, os.Rename(next.Cert, p.Cert))
}

func create(tb testing.TB, issuer *Pair, t *x509.Certificate) *Pair {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(tb, err)
	p := &Pair{tb: tb, certificate: t, key: key}
	if issuer == nil {
		issuer = p
	}
	t.NotBefore = time.Now().Add(-time.Hour)
	t.NotAfter = cmp.Or(t.NotAfter, time.Now().AddDate(1, 0, 0))
	der, err := x509.CreateCertificate(rand.Reader, t, issuer.certificate, key.Public(), issuer.key)
	check(tb, err)
	p.certificate, err = x509.ParseCertificate(der)
	check(tb, err)
	secret, err := x509.MarshalECPrivateKey(key)
	check(tb, err)
	p.Cert = write(tb, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	p.Key = write(tb, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: secret}))
	return p
}

func write(tb testing.TB, content []byte) string {
	path := filepath.Join(tb.TempDir(), "file")
	check(tb, os.WriteFile(path, content, 0o600))
	return path
}

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatalf("making certificates: %v", err)
	}
}
