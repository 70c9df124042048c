package packages

import (
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// checkNotices compares the notices and the bill of materials in dir with the programs in bin.
func checkNotices(t *testing.T, dir, bin string) {
	t.Helper()
	type component struct{ Name, Version string }
	var bill struct{ Components []component }
	notices, sbom := read(t, dir, "THIRD_PARTY_NOTICES"), read(t, dir, "sbom.cdx.json")
	check(t, json.Unmarshal([]byte(sbom), &bill))
	for _, name := range []string{"kvd", "kvcli"} {
		info, err := buildinfo.ReadFile(filepath.Join(bin, name))
		check(t, err)
		for _, m := range info.Deps {
			if !strings.Contains(notices, m.Path+"@"+m.Version) || !slices.Contains(bill.Components, component{m.Path, m.Version}) {
				t.Errorf("%s contains %s, which the notices or the bill of materials lack", name, m.Path)
			}
		}
		if !strings.Contains(sbom, fmt.Sprintf("%x", sha256.Sum256([]byte(read(t, bin, name))))) {
			t.Errorf("the bill of materials describes another build of %s", name)
		}
	}
	for _, want := range []string{"LevelDB-Go Authors", "stdlib@", "/NOTICE\n", "/internal/arenaskl/LICENSE\n"} {
		if !strings.Contains(notices, want) {
			t.Errorf("the notices lack %q", want)
		}
	}
}
