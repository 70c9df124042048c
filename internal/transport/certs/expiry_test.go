package certs_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/internal/transport/certs"
)

func TestOtherExpiryCoversEveryFile(t *testing.T) {
	end := time.Now().Add(time.Hour).Truncate(time.Second)
	ca, brief := testpki.NewCA(t), testpki.NewCAUntil(t, end)
	own := ca.Issue("own")
	withBrief := func(path string) string {
		joined := filepath.Join(t.TempDir(), "joined")
		first, err1 := os.ReadFile(path)
		second, err2 := os.ReadFile(brief.Cert)
		if err := errors.Join(err1, err2, os.WriteFile(joined, append(first, second...), 0o600)); err != nil {
			t.Fatal(err)
		}
		return joined
	}
	bundle, chain := withBrief(ca.Cert), withBrief(own.Cert)
	for file, f := range map[string]certs.Files{
		bundle:     {Cert: own.Cert, Key: own.Key, CA: bundle},
		chain:      {Cert: chain, Key: own.Key, CA: ca.Cert},
		brief.Cert: {Cert: own.Cert, Key: own.Key, DialCert: brief.Cert, DialKey: brief.Key},
	} {
		if at, remedy := openFiles(t, f).OtherExpiry(); !at.Equal(end) || !strings.HasSuffix(remedy, file) {
			t.Errorf("%+v: the expiry is %v, with the remedy %q", f, at, remedy)
		}
	}
	if _, remedy := openFiles(t, certs.Files{Cert: own.Cert, Key: own.Key, CA: ca.Cert}).OtherExpiry(); remedy != "" {
		t.Errorf("a certificate is reported twice: %s", remedy)
	}
}
