package arch

import (
	"os/exec"
	"strings"
	"testing"
)

// TestEmbeddedImports keeps packages out of the programs that embed a node. etcd's API would conflict
// with the program's own version, and net/http/pprof would publish profiles on its default HTTP mux.
func TestEmbeddedImports(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "-test", "../../../embedded").Output()
	if err != nil || len(out) == 0 {
		t.Fatalf("go list: %v", err)
	}
	for p := range strings.FieldsSeq(string(out)) {
		if strings.HasPrefix(p, "go.etcd.io/etcd/") || p == "net/http/pprof" {
			t.Errorf("package embedded or its tests import %s", p)
		}
	}
}
