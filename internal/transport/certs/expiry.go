package certs

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// OtherExpiry returns the earliest expiry that Expires does not report: that of another trusted CA, an
// intermediate, or the certificate for outgoing connections. It also says what to do about it. If there is
// none, the time is in the far future.
func (f *Folder) OtherExpiry() (at time.Time, remedy string) {
	id := f.current.Load()
	if id.other.at.IsZero() {
		return never, ""
	}
	return id.other.at, id.other.remedy
}

type expiry struct {
	at     time.Time
	remedy string
}

// findOtherExpiry sets id.other, before the identity is shared.
func (id *identity) findOtherExpiry() {
	in := id.files
	files := [][2]string{{CertFile, in.cert}, {CAFile, in.ca}, {ClientCAFile, in.clientCA}}
	if f := id.foreign; f != nil && f.SelfSigned || id.own.Leaf == nil {
		return
	} else if f != nil {
		files = [][2]string{{f.Cert, in.cert}, {f.CA, in.ca}, {cmp.Or(f.DialCert, f.Cert), in.dialCert}}
	}
	for _, file := range files {
		all, _ := parseCertificates(file[0], file[1]) // only a missing file can still fail
		for _, c := range all {
			reported := c.Equal(id.own.Leaf) || c.IsCA && c.NotAfter.Equal(id.caExpires)
			if !reported && !renewedIn(all, c) && (id.other.at.IsZero() || c.NotAfter.Before(id.other.at)) {
				id.other = expiry{c.NotAfter, fmt.Sprintf("replace or remove %q in %s", c.Subject.CommonName, file[0])}
			}
		}
	}
}

// renewedIn reports whether a later certificate with the same name and key takes the place of c.
func renewedIn(all []*x509.Certificate, c *x509.Certificate) bool {
	return slices.ContainsFunc(all, func(o *x509.Certificate) bool {
		return o.NotAfter.After(c.NotAfter) && bytes.Equal(o.RawSubject, c.RawSubject) &&
			bytes.Equal(o.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo)
	})
}
