package certs_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// A machine can boot before its clock is set, and systemd does not restart a node that was denied.
func TestCertificateOfTheFutureIsATransientError(t *testing.T) {
	ca := certstest.New(t)
	issuer := must(tls.X509KeyPair([]byte(read(ca.Dir, certs.CAFile)), []byte(read(ca.Dir, certs.CAKeyFile))))
	for _, file := range []string{certs.CertFile, certs.CAFile} {
		dir := ca.Node()
		block, _ := pem.Decode([]byte(read(dir, file)))
		c := must(x509.ParseCertificate(block.Bytes))
		c.NotBefore = time.Now().Add(time.Hour)
		block.Bytes = must(x509.CreateCertificate(rand.Reader, c, issuer.Leaf, c.PublicKey, issuer.PrivateKey))
		_, err := certs.OpenNode(with(dir, file, string(pem.EncodeToMemory(block))))
		if wantError(t, err, "not valid before"); kv.KindOf(err) != kv.Unavailable {
			t.Errorf("%s: %v", file, err)
		}
	}
}
