package cli

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/release"
)

func TestProgramVersion(t *testing.T) {
	if got := newTestApp("").must(t, "version", "-o", "raw"); strings.TrimSpace(got) != release.Number {
		t.Errorf("got %q, want %q", got, release.Number)
	}
}

// TestServicesOfKubernetesAreNoSettings: it sets such variables in every pod, for each Service by its name.
func TestServicesOfKubernetesAreNoSettings(t *testing.T) {
	env := map[string]string{}
	for _, service := range []string{"KVD", "KVD_TARGET", "KVCLI"} {
		env[service+"_SERVICE_HOST"], env[service+"_SERVICE_PORT"] = "10.0.0.7", "7400"
		env[service+"_PORT"], env[service+"_PORT_7400_TCP"] = "tcp://10.0.0.7:7400", "tcp://10.0.0.7:7400"
		env[service+"_PORT_7400_TCP_PROTO"], env[service+"_PORT_7400_TCP_PORT"], env[service+"_PORT_7400_TCP_ADDR"] = "tcp", "7400", "10.0.0.7"
	}
	getenv := func(name string) string { return env[name] }
	if got := defaultsOf(getenv); got != defaultsOf(func(string) string { return "" }) {
		t.Errorf("the defaults are %+v", got)
	}
	env["KVD_TARGET"] = "h:1"
	if got := defaultsOf(getenv).target; got != "h:1" {
		t.Errorf("the target is %q", got)
	}
}
