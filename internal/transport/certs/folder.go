package certs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// File names in a certificate directory. The first three match the keys of a Kubernetes TLS secret.
const (
	CAFile       = "ca.crt"        // the cluster's CAs
	CertFile     = "tls.crt"       // own certificate, then intermediates; optional for clients
	KeyFile      = "tls.key"       // private key of CertFile
	ClientCAFile = "client-ca.crt" // optional, for nodes: extra CAs for ordinary users only
	CAKeyFile    = "ca.key"        // only in the directory of an Authority
	// PeerCAFile takes the place of CAFile in the directory of a client whose cluster runs on Files.
	// The client then verifies a node's host name instead of NodeName.
	PeerCAFile = "peer-ca.crt"
)

// Folder is the certificate directory of one node or client. It is safe for concurrent use.
type Folder struct {
	dir     string
	node    bool
	foreign *Files // if set, these files are read instead of the directory
	current atomic.Pointer[identity]

	mu        sync.Mutex // serializes Reload
	lastError string     // the error that Reload reported last
}

// files holds the contents of a certificate directory. A missing file is an empty string.
type files struct{ ca, cert, key, clientCA, crl, dialCert, dialKey string }

// identity is a parsed and validated set of files. It is immutable.
type identity struct {
	files     files
	cas       []*x509.Certificate
	roots     *x509.CertPool   // pool of cas
	clientCAs *x509.CertPool   // pool of cas and the CAs in ClientCAFile
	own       tls.Certificate  // zero if there is no certificate
	caExpires time.Time        // nodes only: expiry of the issuing CA chain
	other     expiry           // see OtherExpiry
	foreign   *foreignIdentity // nil unless the identity comes from Files
}

// OpenNode loads the certificate directory of a node.
func OpenNode(dir string) (*Folder, error) { return open(dir, true) }

// OpenClient loads the certificate directory of a client. Only CAFile is required.
func OpenClient(dir string) (*Folder, error) { return open(dir, false) }

func open(dir string, node bool) (*Folder, error) {
	abs, err := filepath.Abs(dir) // the working directory may change before the next reload
	if dir == "" || err != nil {
		return nil, kv.Errorf(kv.Invalid, "%q is not a certificate directory: use one created by kvd cert", dir)
	}
	f := &Folder{dir: abs, node: node}
	if !node && !exists(abs, CAFile) && exists(abs, PeerCAFile) {
		f.foreign = &Files{
			CA: filepath.Join(abs, PeerCAFile), Cert: filepath.Join(abs, CertFile), Key: filepath.Join(abs, KeyFile),
		}
	}
	if _, err := f.Reload(); err != nil {
		return nil, err
	}
	return f, nil
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// IsClientFolder reports whether dir contains a CA, and either no certificate or a certificate that
// is not a node's.
func IsClientFolder(dir string) bool {
	if dir == "" || !exists(dir, CAFile) {
		return dir != "" && exists(dir, PeerCAFile)
	}
	text, err := readFile(dir, CertFile)
	if err != nil || text == "" {
		return err == nil
	}
	chain, err := parseCertificates(CertFile, text)
	return err == nil && !isNode(chain[0])
}

// Reload rereads the files, and connections opened afterward use them. If the new files are invalid
// or inconsistent, the old ones stay in use. Reload reports the same error only once, however long
// the problem lasts.
func (f *Folder) Reload() (changed bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.current.Load()
	id, err := f.read(old)
	if err == nil {
		if id != old {
			id.findOtherExpiry()
		}
		f.lastError = ""
		f.current.Store(id)
		return id != old, nil
	}
	e := kv.AsError(err)
	if e.Message == f.lastError {
		return false, nil
	}
	f.lastError = e.Message
	return false, kv.Errorf(e.Kind, "cannot use the certificates in %s: %s", f.dir, e.Quote())
}

// Expires returns the expiry times of a node's certificate and of the CA that issued it.
func (f *Folder) Expires() (own, ca time.Time) {
	id := f.current.Load()
	if id.foreign != nil && id.foreign.SelfSigned {
		return never, never
	}
	return id.own.Leaf.NotAfter, id.caExpires
}

// Renewal says how to replace the "node" or the "ca" certificate, for use in a message.
func (f *Folder) Renewal(which string) string {
	switch {
	case f.foreign == nil:
		return "renew it with kvd cert " + which + " --renew"
	case which == "ca":
		return "replace " + f.foreign.CA
	}
	return "replace " + f.foreign.Cert
}

// read loads the directory. It returns old if the files have not changed.
func (f *Folder) read(old *identity) (_ *identity, err error) {
	if f.foreign != nil {
		return f.foreign.read(old)
	}
	var in files
	for _, file := range []struct {
		name string
		text *string
	}{{CAFile, &in.ca}, {CertFile, &in.cert}, {KeyFile, &in.key}, {ClientCAFile, &in.clientCA}} {
		if *file.text, err = readFile(f.dir, file.name); err != nil {
			return nil, err
		}
	}
	switch {
	case old != nil && old.files == in:
		return old, nil
	// A directory without a certificate is valid for a client, which would silently lose its user.
	case old != nil && old.files.cert != "" && in.cert == "":
		return nil, kv.Errorf(kv.Invalid, "%s was removed: restore it", CertFile)
	}
	return in.parse(f.node)
}

// readFile returns the contents of a file, or "" if the file does not exist.
func readFile(dir, name string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", kv.Errorf(kv.Invalid, "%v: use a directory whose files this user can read", err)
	}
	return string(b), nil
}

func (in files) parse(node bool) (_ *identity, err error) {
	id := &identity{files: in}
	if id.cas, err = parseCertificates(CAFile, in.ca); err != nil {
		return nil, err
	}
	var extraCAs []*x509.Certificate
	if in.clientCA != "" {
		if extraCAs, err = parseCertificates(ClientCAFile, in.clientCA); err != nil {
			return nil, err
		}
	}
	id.roots = poolOf(id.cas)
	id.clientCAs = poolOf(slices.Concat(id.cas, extraCAs))
	if !node && in.cert == "" && in.key == "" {
		return id, nil
	}
	chain, err := parseCertificates(CertFile, in.cert)
	if err != nil {
		return nil, err
	}
	if id.own, err = tls.X509KeyPair([]byte(in.cert), []byte(in.key)); err != nil {
		return nil, kv.Errorf(kv.Invalid, "%s is missing or does not match %s (%v): copy both from the same directory", KeyFile, CertFile, err)
	}
	id.own.Leaf = chain[0]
	if node && time.Now().Before(chain[0].NotBefore) {
		return id, tooEarly(CertFile, chain[0])
	}
	if err := checkDates(CertFile, chain[0]); err != nil || !node {
		return id, err
	}
	return id, id.checkNode(chain)
}

// checkNode rejects a certificate that other nodes would reject, and sets caExpires.
func (id *identity) checkNode(chain []*x509.Certificate) error {
	if !isNode(chain[0]) {
		return kv.Errorf(kv.Invalid, "%s is a client certificate for %q, but a node certificate must have the DNS name %s: create one with kvd cert node", CertFile, chain[0].Subject.CommonName, NodeName)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		paths, err := chain[0].Verify(x509.VerifyOptions{
			Roots: id.roots, Intermediates: poolOf(chain[1:]), KeyUsages: []x509.ExtKeyUsage{usage},
		})
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			if time.Now().Before(invalid.Cert.NotBefore) {
				return tooEarly("the CA of "+CertFile, invalid.Cert)
			}
			return kv.Errorf(kv.Denied, "the CA of %s has expired: check this machine's clock, or replace the CA", CertFile)
		}
		if err != nil {
			return kv.Errorf(kv.Invalid, "%s cannot verify %s for both server and client authentication (%v): create the files with kvd cert node", CAFile, CertFile, err)
		}
		// A path lasts until the first of its CAs expires, and the certificate is trusted as long
		// as any path lasts. A certificate that is its own root has a path of length 1.
		for _, path := range paths {
			above := path[min(1, len(path)-1):]
			first := slices.MinFunc(above, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
			if first.NotAfter.After(id.caExpires) {
				id.caExpires = first.NotAfter
			}
		}
	}
	return nil
}

// tooEarly returns a transient error, because a machine may boot before its clock is set. A service
// manager then starts the node again.
func tooEarly(name string, c *x509.Certificate) error {
	return kv.Errorf(kv.Unavailable, "%s is not valid before %s: check this machine's clock",
		name, c.NotBefore.Format(time.RFC3339))
}

func checkDates(name string, c *x509.Certificate) error {
	remedy := "renew it with kvd cert node --renew or kvd cert client --renew"
	if c.IsCA {
		remedy = "renew it with kvd cert ca --renew"
	}
	switch now := time.Now(); {
	case now.After(c.NotAfter):
		return kv.Errorf(kv.Denied, "%s expired at %s: %s", name, c.NotAfter.Format(time.RFC3339), remedy)
	case now.Before(c.NotBefore):
		return kv.Errorf(kv.Denied, "%s is not valid before %s: check this machine's clock",
			name, c.NotBefore.Format(time.RFC3339))
	}
	return nil
}

const certificateBlock = "CERTIFICATE"

// parseCertificates parses PEM text and returns at least one certificate. A truncated file is an
// error, because it may be only partly written.
func parseCertificates(name, text string) ([]*x509.Certificate, error) {
	if text == "" {
		return nil, kv.Errorf(kv.Invalid, "%s is missing or empty: use a directory created by kvd cert node or kvd cert client", name)
	}
	var all []*x509.Certificate
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != certificateBlock {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, kv.Errorf(kv.Invalid, "%s is damaged (%v): copy it again", name, err)
		}
		all = append(all, c)
	}
	if len(all) == 0 || len(all) != strings.Count(text, "-----BEGIN "+certificateBlock+"-----") {
		return nil, kv.Errorf(kv.Invalid, "%s is truncated or contains no PEM certificates: copy it again", name)
	}
	return all, nil
}

func poolOf(all []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range all {
		pool.AddCert(c)
	}
	return pool
}
