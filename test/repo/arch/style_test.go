package arch

import (
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// styled returns the product code.
func styled(t *testing.T) []source {
	t.Helper()
	return slices.DeleteFunc(sources(t), func(s source) bool {
		return s.test || within(s.pkg, "test")
	})
}

// TestStateChangesHaveTheirOwnLines rejects the two forms that hide a change of state and that
// syntax alone reveals. A call with an effect inside a condition is left to the reviewer.
func TestStateChangesHaveTheirOwnLines(t *testing.T) {
	for _, s := range styled(t) {
		ast.Inspect(s.file, func(n ast.Node) bool {
			var header ast.Stmt
			switch n := n.(type) {
			case *ast.IfStmt:
				if !isErrorCheck(n) {
					header = n.Init
				}
			case *ast.SwitchStmt:
				header = n.Init
			case *ast.ForStmt:
				header = n.Init
			case *ast.AssignStmt:
				if setsSeveralFields(n) {
					t.Errorf("%s: give each assignment its own line", s.fset.Position(n.Pos()))
				}
			}
			if a, ok := header.(*ast.AssignStmt); header != nil && (!ok || a.Tok != token.DEFINE) {
				t.Errorf("%s: move the statement out of the header", s.fset.Position(header.Pos()))
			}
			return true
		})
	}
}

// isErrorCheck reports whether the header assigns an error to a variable and then tests it.
func isErrorCheck(n *ast.IfStmt) bool {
	a, ok := n.Init.(*ast.AssignStmt)
	if !ok {
		return false
	}
	last, ok := a.Lhs[len(a.Lhs)-1].(*ast.Ident)
	return ok && strings.HasSuffix(strings.ToLower(last.Name), "err") &&
		strings.Contains(types.ExprString(n.Cond), last.Name)
}

// setsSeveralFields reports whether a assigns a list of values to anything but plain variables. An
// exchange, whose later value is an earlier target, cannot be written on separate lines.
func setsSeveralFields(a *ast.AssignStmt) bool {
	if a.Tok != token.ASSIGN || len(a.Rhs) < 2 {
		return false
	}
	field := false
	for i, target := range a.Lhs {
		same := func(value ast.Expr) bool { return types.ExprString(value) == types.ExprString(target) }
		if slices.ContainsFunc(a.Rhs[i+1:], same) {
			return false
		}
		if _, variable := target.(*ast.Ident); !variable {
			field = true
		}
	}
	return field
}

// TestLineWidths exempts the lines of long messages, which stay whole so that a search finds them.
func TestLineWidths(t *testing.T) {
	for _, s := range styled(t) {
		if strings.HasPrefix(s.path, "internal/invariant/mutant") {
			continue // a table with one row for each planted bug
		}
		exempt := map[int]bool{}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if l, ok := n.(*ast.BasicLit); ok && len(l.Value) >= messageBytesMin {
				for line := s.fset.Position(l.Pos()).Line; line <= s.fset.Position(l.End()).Line; line++ {
					exempt[line] = true
				}
			}
			return true
		})
		text, err := os.ReadFile(filepath.Join(root, s.path))
		if err != nil {
			t.Fatal(err)
		}
		for i, line := range strings.Split(string(text), "\n") {
			columns := utf8.RuneCountInString(strings.ReplaceAll(line, "\t", "    "))
			if columns > columnsMax && !exempt[i+1] {
				t.Errorf("%s:%d has %d columns, more than %d: wrap it", s.path, i+1, columns, columnsMax)
			}
		}
	}
}
