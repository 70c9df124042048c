package daemon

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

func TestEtcdRefusesTheProtectionsThatItWouldIgnore(t *testing.T) {
	ca := filepath.Join(t.TempDir(), "ca")
	if _, err := certs.MakeCA(certs.Request{Dir: ca, Lifetime: day}); err != nil {
		t.Fatal(err)
	}
	for _, variable := range []string{"KVD_CERTS=" + ca, "KVD_CERTS=", "KVD_JOIN=127.0.0.1:1"} {
		e, err := flags.Parse([]string{"--data-dir", t.TempDir(), "--peer-cert-file", ""}, nil)
		if err != nil {
			t.Fatal(err)
		}
		name, _, _ := strings.Cut(variable, "=")
		if _, err := etcdConfig(e, []string{variable}); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", variable, err)
		}
	}
}
