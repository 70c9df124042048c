package certs

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Files describes certificates that were not made for kvd, and the rules by which etcd trusts them.
// The name NodeName means nothing under these rules: the port at which a connection arrives decides
// whether it comes from a node.
type Files struct {
	Cert, Key         string // presented to incoming connections
	DialCert, DialKey string // presented on outgoing connections; Cert and Key if empty
	// CA is the file of the trusted CAs. If it is set, every incoming connection needs a certificate
	// from one of them. If it is empty, incoming connections need none, and outgoing ones trust the
	// system's CAs.
	CA string
	// CRL is a certificate revocation list, in DER or PEM.
	CRL string
	// AllowedNames and AllowedHosts, if set, admit only certificates with one of these common names,
	// or only those that are valid for one of these hosts.
	AllowedNames, AllowedHosts []string
	// CheckSource requires a certificate that names hosts to come from one of them.
	CheckSource bool
	// SelfSigned means that no certificate can be verified, so connections are only encrypted.
	SelfSigned bool

	CipherSuites           []uint16 // nil selects the default
	MinVersion, MaxVersion uint16   // zero selects the default

	// Role says what an accepted connection may do.
	Role Role
}

// Role is the identity of the connections that are accepted under the rules of Files.
type Role int

// The roles.
const (
	RoleAnonymous Role = iota // neither a node nor a user, whatever the certificate says
	RoleUser                  // the user in the certificate's common name, and never a node
	RoleNode                  // a node, with full access
)

// OpenFiles loads the files. Folder.Reload reads them again.
func OpenFiles(files Files) (*Folder, error) {
	f := &Folder{dir: files.Cert, foreign: &files}
	if _, err := f.Reload(); err != nil {
		return nil, err
	}
	return f, nil
}

// foreignIdentity is the part of an identity that only Files have.
type foreignIdentity struct {
	*Files
	dial    tls.Certificate
	revoked []*x509.RevocationList
}

// read loads the files. It returns old if they have not changed.
func (f *Files) read(old *identity) (*identity, error) {
	var in files
	for _, file := range []struct {
		path string
		text *string
	}{
		{f.Cert, &in.cert},
		{f.Key, &in.key},
		{f.CA, &in.ca},
		{f.CRL, &in.crl},
		{cmp.Or(f.DialCert, f.Cert), &in.dialCert},
		{cmp.Or(f.DialKey, f.Key), &in.dialKey},
	} {
		if file.path == "" {
			continue
		}
		b, err := os.ReadFile(file.path)
		if err == nil && len(b) == 0 {
			err = fmt.Errorf("%s is empty", file.path)
		}
		if err != nil {
			return nil, kv.Errorf(kv.Invalid, "%v: check the path, and that this user can read the file", err)
		}
		*file.text = string(b)
	}
	if old != nil && old.files == in {
		return old, nil
	}
	return f.parse(in)
}

// never stands for the expiry of a certificate whose dates nobody checks.
var never = time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC)

func (f *Files) parse(in files) (_ *identity, err error) {
	id := &identity{files: in, foreign: &foreignIdentity{Files: f}, caExpires: never}
	if id.own, err = keyPair(f.Cert, in.cert, in.key); err != nil {
		return nil, err
	}
	if id.foreign.dial, err = keyPair(cmp.Or(f.DialCert, f.Cert), in.dialCert, in.dialKey); err != nil {
		return nil, err
	}
	if f.CA != "" {
		if id.cas, err = parseCertificates(f.CA, in.ca); err != nil {
			return nil, err
		}
		id.roots = poolOf(id.cas)
		id.caExpires = slices.MaxFunc(id.cas,
			func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
	}
	if f.CRL != "" {
		if id.foreign.revoked, err = parseRevocations([]byte(in.crl)); err != nil {
			return nil, kv.Errorf(kv.Invalid, "%s is not a certificate revocation list (%v): copy it again", f.CRL, err)
		}
	}
	return id, nil
}

func keyPair(path, cert, key string) (tls.Certificate, error) {
	if _, err := parseCertificates(path, cert); err != nil { // crypto/tls overlooks a truncated chain
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		return pair, kv.Errorf(kv.Invalid, "the key file does not belong to %s (%v): use the key for which the certificate was issued", path, err)
	}
	return pair, nil
}

// parseRevocations parses one list in DER, or any number in PEM.
func parseRevocations(text []byte) (all []*x509.RevocationList, _ error) {
	var lists [][]byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		lists = append(lists, block.Bytes)
	}
	if len(lists) != bytes.Count(text, []byte("-----BEGIN ")) {
		return nil, errors.New("it is truncated")
	}
	if lists == nil {
		lists = [][]byte{text}
	}
	for _, der := range lists {
		list, err := x509.ParseRevocationList(der)
		if err != nil {
			return nil, err
		}
		all = append(all, list)
	}
	return all, nil
}

func (f *foreignIdentity) config() *tls.Config {
	return &tls.Config{
		MinVersion: cmp.Or(f.MinVersion, tls.VersionTLS12), MaxVersion: f.MaxVersion, CipherSuites: f.CipherSuites,
		VerifyConnection: f.verify, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
}

func (id *identity) foreignServerConfig(protocols []string) *tls.Config {
	c := id.foreign.config()
	c.Certificates = []tls.Certificate{id.own}
	c.NextProtos = protocols
	if id.roots != nil {
		c.ClientAuth = tls.RequireAndVerifyClientCert
		c.ClientCAs = id.roots
	}
	return c
}

// foreignClientConfig leaves ServerName empty, so the Dialer verifies the host that it dials.
func (id *identity) foreignClientConfig() *tls.Config {
	c := id.foreign.config()
	c.RootCAs = id.roots
	c.InsecureSkipVerify = id.foreign.SelfSigned
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &id.foreign.dial, nil
	}
	return c
}

// verify applies the revocation lists and the allowed names to a verified certificate.
func (f *foreignIdentity) verify(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 {
		return nil // crypto/tls has already refused the connection if it needs a certificate
	}
	leaf := s.PeerCertificates[0]
	switch {
	case slices.ContainsFunc(slices.Concat(s.VerifiedChains...), f.isRevoked):
		return rejected(s, "the certificate of %q, or its issuer, is revoked in %s", leaf.Subject.CommonName, f.CRL)
	case f.AllowedNames != nil && !slices.Contains(f.AllowedNames, leaf.Subject.CommonName):
		return rejected(s, "the common name %q is not among the allowed names %q",
			leaf.Subject.CommonName, f.AllowedNames)
	case f.AllowedHosts != nil &&
		!slices.ContainsFunc(f.AllowedHosts, func(h string) bool { return leaf.VerifyHostname(h) == nil }):
		return rejected(s, "the certificate of %q is valid for none of the allowed hosts %q", leaf.Subject.CommonName, f.AllowedHosts)
	}
	return nil
}

// isRevoked compares only serial numbers, as etcd does. The operator's file is trusted like the CA
// file, so its signature is not checked.
func (f *foreignIdentity) isRevoked(c *x509.Certificate) bool {
	return slices.ContainsFunc(f.revoked, func(l *x509.RevocationList) bool {
		return slices.ContainsFunc(l.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
			return e.SerialNumber.Cmp(c.SerialNumber) == 0
		})
	})
}

func rejected(s tls.ConnectionState, format string, args ...any) error {
	return &tls.CertificateVerificationError{
		UnverifiedCertificates: s.PeerCertificates, Err: fmt.Errorf(format, args...),
	}
}

// vouch returns the state that an accepted connection reports. Its verified chain is a stand-in
// that holds only what the Role grants, so PeerOf gives the same answer through gRPC and net/http,
// which pass on nothing but the state.
func (f *foreignIdentity) vouch(s tls.ConnectionState) *tls.ConnectionState {
	standIn := &x509.Certificate{}
	if len(s.VerifiedChains) > 0 && f.Role != RoleAnonymous {
		standIn.Subject = pkix.Name{CommonName: s.VerifiedChains[0][0].Subject.CommonName}
	}
	if f.Role == RoleNode {
		standIn.DNSNames = []string{NodeName}
		if len(s.VerifiedChains) == 0 {
			standIn.DNSNames = append(standIn.DNSNames, unverifiedName)
		}
	}
	s.VerifiedChains = [][]*x509.Certificate{{standIn}}
	return &s
}
