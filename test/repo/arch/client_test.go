package arch

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestClientStandsAlone limits the modules that the client adds to an application's go.mod. The
// dependencies of the client's tests end up in its go.sum, so those tests must not import the
// storage engine either.
func TestClientStandsAlone(t *testing.T) {
	allowed := []string{"github.com/kvd-db/kvd", "github.com/cespare/xxhash", "github.com/google/btree", "google.golang.org/", "golang.org/x/"}
	logger := []string{"github.com/hashicorp/go-hclog", "github.com/fatih/color", "github.com/mattn/go-"}
	for flag, allowed := range map[string][]string{"-test=false": allowed, "-test": slices.Concat(allowed, logger)} {
		out, err := exec.Command("go", "list", "-deps", flag, "-f", "{{with .Module}}{{.Path}}{{end}}", "../../../client", "../../../client/tuple").Output()
		if err != nil || len(out) == 0 {
			t.Fatalf("go list: %v", err)
		}
		for _, m := range slices.Compact(slices.Sorted(strings.FieldsSeq(string(out)))) {
			if !slices.ContainsFunc(allowed, func(prefix string) bool { return strings.HasPrefix(m, prefix) }) {
				t.Errorf("with %s the client needs %s", flag, m)
			}
		}
	}
}

// TestLibrariesOmitEtcdAPI lets applications replace etcd's API with an older version
// (docs/build/layers.md).
func TestLibrariesOmitEtcdAPI(t *testing.T) {
	for _, s := range sources(t) {
		if within(s.pkg, "internal/etcd/api", "internal/etcd/port", "internal/daemon", "test") {
			continue
		}
		for _, i := range s.file.Imports {
			if strings.Contains(i.Path.Value, "go.etcd.io/etcd/") || strings.Contains(i.Path.Value, "kvd/internal/etcd/api") {
				t.Errorf("%s imports %s", s.pkg, i.Path.Value)
			}
		}
	}
}
