package certs

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/kv"
)

// Default validity periods, used if a Request has no Lifetime.
const (
	CALifetimeDefault = 3650 * 24 * time.Hour
	LifetimeDefault   = 365 * 24 * time.Hour
)

// backdate is how long before its creation a certificate becomes valid. It allows for machines
// whose clocks are behind.
const backdate = time.Hour

// Request describes a certificate to create and the directory to write it to.
type Request struct {
	Dir string
	// Lifetime is the validity period, or 0 for the default. A certificate never outlives its CA.
	Lifetime time.Duration
	// Renew replaces the certificate in Dir and keeps its key, so the directory stays usable
	// throughout. Without Renew, Dir must contain neither a certificate nor a key.
	Renew bool
}

// Authority is a CA together with its private key.
type Authority struct {
	pair tls.Certificate
	// trusted is the full contents of the CA's CAFile: its own certificate, and other CAs during a
	// CA rotation.
	trusted string
}

// MakeCA creates or renews the directory of a CA. Certificates that the CA has issued stay valid
// after a renewal.
func MakeCA(r Request) (*x509.Certificate, error) {
	key, old, err := r.key(CAFile, CAKeyFile)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		// The random suffix distinguishes two CAs in one file.
		Subject:   pkix.Name{CommonName: "kvd CA " + rand.Text()[:8]},
		NotBefore: time.Now().Add(-backdate), NotAfter: time.Now().Add(cmp.Or(r.Lifetime, CALifetimeDefault)),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	var others [][]byte
	if old != nil {
		template.RawSubject = old.Leaf.RawSubject
		template.SubjectKeyId = old.Leaf.SubjectKeyId
		others = old.Certificate[1:]
	}
	c, err := sign(template, template, key, key)
	if err != nil {
		return nil, err
	}
	if err := r.writeKey(CAKeyFile, key); err != nil {
		return nil, err
	}
	return c, r.replace(CAFile, encode(c.Raw)+encode(others...))
}

// OpenAuthority loads the directory of a CA. The first certificate in its CAFile must be its own.
func OpenAuthority(dir string) (*Authority, error) {
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, CAFile), filepath.Join(dir, CAKeyFile))
	if err == nil && !pair.Leaf.IsCA {
		err = errors.New("its certificate is not a CA certificate")
	}
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "%s is not a CA directory (%v): use the one created by kvd cert ca", dir, err)
	}
	if err := checkDates(filepath.Join(dir, CAFile), pair.Leaf); err != nil {
		return nil, err
	}
	return &Authority{pair: pair, trusted: encode(pair.Certificate...)}, nil
}

var hostName = regexp.MustCompile(`^(\*\.)?[a-z0-9_]([a-z0-9_-]{0,62})(\.[a-z0-9_][a-z0-9_-]{0,62})*$`)

// MakeNode creates or renews the certificate directory of a node. The certificate is valid for the
// loopback interface and for the given host names and IP addresses. A renewal without names keeps
// the existing names.
func (a *Authority) MakeNode(r Request, names ...string) (*x509.Certificate, error) {
	key, old, err := r.key(CertFile, KeyFile)
	switch {
	case err != nil:
		return nil, err
	case old != nil && !isNode(old.Leaf):
		return nil, kv.Errorf(kv.Invalid, "%s contains a client certificate: renew it with kvd cert client", r.Dir)
	case old != nil && len(names) == 0:
		names = HostNames(old.Leaf)
	}
	t := &x509.Certificate{
		Subject:     pkix.Name{CommonName: NodeName},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, name := range slices.Concat([]string{NodeName}, names, []string{"localhost", "127.0.0.1", "::1"}) {
		switch ip, lower := net.ParseIP(name), strings.ToLower(name); {
		case slices.Contains(HostNames(t), lower):
		case ip != nil:
			t.IPAddresses = append(t.IPAddresses, ip)
		case hostName.MatchString(lower):
			t.DNSNames = append(t.DNSNames, lower)
		default:
			return nil, kv.Errorf(kv.Invalid, "%q is neither a host name nor an IP address: pass each name as a separate argument, without scheme or port", name)
		}
	}
	return a.issue(r, t, key)
}

// HostNames returns the DNS names and IP addresses for which c is valid.
func HostNames(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// MakeClient creates or renews the certificate directory of a user. For a renewal, user may be
// empty.
func (a *Authority) MakeClient(r Request, user string) (*x509.Certificate, error) {
	key, old, err := r.key(CertFile, KeyFile)
	if err != nil {
		return nil, err
	}
	if old != nil {
		was := old.Leaf.Subject.CommonName
		if isNode(old.Leaf) {
			return nil, kv.Errorf(kv.Invalid, "%s contains a node certificate: renew it with kvd cert node", r.Dir)
		}
		user = cmp.Or(user, was)
		if user != was {
			return nil, kv.Errorf(kv.Invalid, "%s belongs to the user %q: use a separate directory for %q", r.Dir, was, user)
		}
	}
	if strings.EqualFold(user, NodeName) {
		return nil, kv.Errorf(kv.Invalid, "%s is reserved for nodes and cannot be a user name: create a node certificate with kvd cert node", NodeName)
	}
	if err := kv.CheckUserName(user); err != nil {
		return nil, err
	}
	return a.issue(r,
		&x509.Certificate{
			Subject: pkix.Name{CommonName: user}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}, key)
}

func (a *Authority) issue(r Request, t *x509.Certificate, key crypto.Signer) (*x509.Certificate, error) {
	if _, err := os.Lstat(filepath.Join(r.Dir, CAKeyFile)); err == nil {
		return nil, kv.Errorf(kv.Invalid, "%s contains a CA key, which must not be distributed with a certificate: use a different --out", r.Dir)
	}
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.BasicConstraintsValid = true
	t.NotBefore = time.Now().Add(-backdate)
	t.NotAfter = time.Now().Add(cmp.Or(r.Lifetime, LifetimeDefault))
	if t.NotAfter.After(a.pair.Leaf.NotAfter) {
		t.NotAfter = a.pair.Leaf.NotAfter
	}
	c, err := sign(t, a.pair.Leaf, key, a.pair.PrivateKey)
	if err != nil {
		return nil, err
	}
	if err := r.writeKey(KeyFile, key); err != nil {
		return nil, err
	}
	// A running node may reload the directory between the two files. With the CAs written first, it
	// finds the issuer of both the old and the new certificate.
	if err := a.addTrust(r); err != nil {
		return nil, err
	}
	return c, r.replace(CertFile, encode(c.Raw))
}

// addTrust writes this CA to the CAFile in r.Dir. A renewal keeps the other CAs in that file,
// because a cluster needs both the old and the new CA during a rotation.
func (a *Authority) addTrust(r Request) error {
	trusted := a.trusted
	if r.Renew {
		text, _ := readFile(r.Dir, CAFile) // an unreadable file is replaced
		had, _ := parseCertificates(CAFile, text)
		for _, c := range had {
			renewed := slices.Equal(c.RawSubjectPublicKeyInfo, a.pair.Leaf.RawSubjectPublicKeyInfo)
			if block := encode(c.Raw); !renewed && !strings.Contains(trusted, block) {
				trusted += block
			}
		}
	}
	return r.replace(CAFile, trusted)
}

func sign(
	template, parent *x509.Certificate, key crypto.Signer, parentKey crypto.PrivateKey,
) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), parentKey)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot create the certificate: %v", err)
	}
	return x509.ParseCertificate(der)
}

func encode(certificates ...[]byte) (text string) {
	for _, der := range certificates {
		text += string(pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: der}))
	}
	return text
}

// key generates a new key. For a renewal, it returns the existing key and certificate instead.
func (r Request) key(certFile, keyFile string) (crypto.Signer, *tls.Certificate, error) {
	certFile, keyFile = filepath.Join(r.Dir, certFile), filepath.Join(r.Dir, keyFile)
	if r.Renew {
		old, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			return nil, nil, kv.Errorf(kv.Invalid, "%s has no certificate to renew (%v): use a different --out, or omit --renew", r.Dir, err)
		}
		return old.PrivateKey.(crypto.Signer), &old, nil
	}
	for _, path := range []string{keyFile, certFile} {
		if _, err := os.Lstat(path); err == nil {
			return nil, nil, kv.Errorf(kv.Exists, "%s already exists: use a different --out, or pass --renew to issue a new certificate for the same key", path)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	return key, nil, err
}

// writeKey creates the directory and writes the key. It does nothing for a renewal.
func (r Request) writeKey(name string, key crypto.Signer) error {
	if r.Renew {
		return nil
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(r.Dir, 0o700); err != nil {
		return writeError(err)
	}
	f, err := os.OpenFile(filepath.Join(r.Dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return writeError(err)
	}
	return writeError(cmp.Or(pem.Encode(f, &pem.Block{Type: "PRIVATE KEY", Bytes: der}), f.Sync(), f.Close()))
}

// replace writes a file atomically, so that a running node never reads a partial file.
func (r Request) replace(name, text string) error {
	return writeError(durable.WriteFile(filepath.Join(r.Dir, name), []byte(text), durable.Concurrent, durable.Public))
}

func writeError(err error) error {
	if err == nil {
		return nil
	}
	return kv.Errorf(kv.Invalid, "%v: use an --out directory that this user can write to", err)
}
