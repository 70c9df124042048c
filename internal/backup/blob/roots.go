package blob

import (
	"crypto/x509"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// publicRoots returns the system's root certificates or, if it has none, Mozilla's. kvd's container
// image has no files but the programs.
func publicRoots(system *x509.CertPool) *x509.CertPool {
	pool := x509.NewCertPool()
	if system != nil && !system.Equal(pool) {
		return system
	}
	for root := range bundle.Roots() {
		if c, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(c, root.Constraint)
		}
	}
	return pool
}
