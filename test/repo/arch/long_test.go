package arch

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// TestLongTestsAreFound checks that every call of testenv.Long is where the Makefile looks for it.
// Otherwise `make test` would skip the test, and `make test-long` would not select it.
func TestLongTestsAreFound(t *testing.T) {
	found := 0
	for _, s := range sources(t) {
		firstLines := map[int]bool{}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				firstLines[s.fset.Position(n.Pos()).Line+1] = s.test && strings.HasPrefix(n.Name.Name, "Test")
			case *ast.CallExpr:
				if types.ExprString(n.Fun) != "testenv.Long" {
					break
				}
				found++
				if at := s.fset.Position(n.Pos()); !firstLines[at.Line] || types.ExprString(n.Args[0]) != "t" {
					t.Errorf("%s: testenv.Long(t) must be the first line of a test function", at)
				}
			}
			return true
		})
	}
	if found == 0 {
		t.Error("no test is marked as long: this test looks for the wrong call")
	}
}
