package bugs_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/checkers/planted/bugs"
)

const root = "../../../.."

// TestHunksFit: each hunk has exactly one place in today's code, and names the bugs that it has a switch for.
func TestHunksFit(t *testing.T) {
	hunks, err := bugs.Hunks()
	if err != nil || len(hunks) < 100 {
		t.Fatalf("%d hunks: %v", len(hunks), err)
	}
	mutated := regexp.MustCompile(`invariant\.Mutated\(invariant\.(\w+)\)`)
	for _, h := range hunks {
		if _, err := bugs.Plant(root, []bugs.Hunk{h}); err != nil {
			t.Error(err)
		}
		for _, m := range mutated.FindAllStringSubmatch(h.New, -1) {
			if !slices.Contains(h.Bugs, m[1]) {
				t.Errorf("%s: a hunk of %v switches %s", h.File, h.Bugs, m[1])
			}
		}
	}
	if _, err := bugs.Plant(root, hunks); err != nil {
		t.Errorf("all together: %v", err)
	}
}

// TestProductHasNone: the switches stand in the hunks alone.
func TestProductHasNone(t *testing.T) {
	err := filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") ||
			strings.HasPrefix(path, filepath.Join(root, "test")) || strings.HasPrefix(path, filepath.Join(root, "invariant")) ||
			strings.HasPrefix(path, filepath.Join(root, "bin")) {
			return err
		}
		text, err := os.ReadFile(path)
		if strings.Contains(string(text), "invariant.Mutated(") {
			t.Errorf("%s has a planted bug in it: it belongs into test/checkers/planted/bugs", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
