package arch

import (
	"go/ast"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLongTestsExist keeps a renamed test from returning to `make test` unnoticed.
func TestLongTestsExist(t *testing.T) {
	declared := map[string]bool{}
	for _, s := range sources(t) {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test {
				declared[f.Name.Name] = true
			}
		}
	}
	list, err := os.ReadFile(filepath.Join(root, "test", "long.txt"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		if name := strings.TrimSpace(line); name != "" && name[0] != '#' && !declared[name] {
			t.Errorf("test/long.txt names %s, which no package declares", name)
		}
	}
}
