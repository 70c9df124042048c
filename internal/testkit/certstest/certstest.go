// Package certstest creates certificates for tests.
package certstest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/kvd-db/kvd/internal/transport/certs"
)

// CA is a certificate authority whose directories are deleted when the test ends.
type CA struct {
	*certs.Authority
	Dir string
	tb  testing.TB
}

// New creates a CA.
func New(tb testing.TB) *CA {
	tb.Helper()
	ca := &CA{Dir: tb.TempDir(), tb: tb}
	_, err := certs.MakeCA(certs.Request{Dir: ca.Dir})
	ca.check(err)
	ca.Authority, err = certs.OpenAuthority(ca.Dir)
	ca.check(err)
	return ca
}

// Node creates the certificate directory of a node and returns its path.
func (ca *CA) Node() string {
	ca.tb.Helper()
	dir := ca.tb.TempDir()
	_, err := ca.MakeNode(certs.Request{Dir: dir})
	ca.check(err)
	return dir
}

// Client creates the certificate directory of a user and returns its path. If user is empty, the
// directory contains only the CA's certificate.
func (ca *CA) Client(user string) string {
	ca.tb.Helper()
	dir := ca.tb.TempDir()
	if user == "" {
		text, err := os.ReadFile(filepath.Join(ca.Dir, certs.CAFile))
		ca.check(err)
		ca.check(os.WriteFile(filepath.Join(dir, certs.CAFile), text, 0o600))
		return dir
	}
	_, err := ca.MakeClient(certs.Request{Dir: dir}, user)
	ca.check(err)
	return dir
}

func (ca *CA) check(err error) {
	ca.tb.Helper()
	if err != nil {
		ca.tb.Fatalf("making certificates: %v", err)
	}
}
