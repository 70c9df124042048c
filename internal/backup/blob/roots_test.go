package blob

import (
	"crypto/x509"
	"testing"
)

func TestBundledRootsOnlyReplaceMissingOnes(t *testing.T) {
	empty := x509.NewCertPool()
	bundled := publicRoots(empty)
	if bundled.Equal(empty) || !publicRoots(nil).Equal(bundled) {
		t.Error("a system without roots trusts no server")
	}
	if system := bundled.Clone(); publicRoots(system) != system {
		t.Error("the system's roots were replaced")
	}
}
