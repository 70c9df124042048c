package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// EncryptedOnly is the response to a plain connection on a port that requires TLS. Clients match on
// this text, so it must never change.
const EncryptedOnly = "this node takes encrypted connections only: give --certs DIR or KVD_CERTS (in Go client.WithCerts; in other clients https and the cluster's ca.crt)"

// Mismatch is the error for incompatible TLS settings on the two sides of a connection. Its message
// includes the remedy. Retrying does not help.
type Mismatch struct{ Message string }

func (m *Mismatch) Error() string { return m.Message }

func mismatch(format string, args ...any) error { return &Mismatch{fmt.Sprintf(format, args...)} }

// speaksNoTLS reports whether the first response to a ClientHello was not TLS.
//
// crypto/tls sets Conn only if the very first record was not TLS. A damaged record later in a
// handshake must not count, because it would allow a fallback to plaintext.
func speaksNoTLS(err error) bool {
	e, ok := errors.AsType[tls.RecordHeaderError](err)
	return ok && e.Conn != nil
}

// explain converts a dial error to a *Mismatch if incompatible TLS settings caused it. It returns
// other errors unchanged.
func explain(address string, err error) error {
	if speaksNoTLS(err) {
		return mismatch("%s does not use TLS: start that node with --certs, or connect without --certs and KVD_CERTS", address)
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return explainPeerCertificate(address, e.Err)
	}
	alert, ok := errors.AsType[*net.OpError](err) // crypto/tls exports no type for the peer's alerts
	if !ok || alert.Op != "remote error" {
		return err
	}
	switch text := alert.Err.Error(); {
	case strings.Contains(text, "expired"):
		return mismatch("%s rejected our certificate as expired or not yet valid: renew it (kvd cert node or client, with --renew), or check the clocks", address)
	case strings.Contains(text, "certificate"):
		return mismatch("%s rejected our certificate (%s): create one with kvd cert, using a CA in that node's %s", address, text, CAFile)
	}
	return err
}

func explainPeerCertificate(address string, err error) error {
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		return mismatch("the certificate of %s or its CA has expired or is not yet valid (%s to %s): renew it (kvd cert node --renew), or check the clocks",
			address, e.Cert.NotBefore.Format(time.RFC3339), e.Cert.NotAfter.Format(time.RFC3339))
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return mismatch("the certificate of %s is from a CA that is not trusted here: use the %s of that cluster, or check the address", address, CAFile)
	}
	return mismatch("cannot verify the certificate of %s (%q): check the address, or create a certificate with kvd cert node", address, err.Error())
}
