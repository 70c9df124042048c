package arch

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

// readsErrorText lists the files that may take the text of an error apart, with the reason.
var readsErrorText = map[string]string{
	"internal/backup/blob/credentials.go":     "the AWS SDK quotes a program's output, which may hold a secret",
	"internal/backup/blob/refusal.go":         "some S3 servers report a quota only in the message",
	"internal/cli/suggest.go":                 "cobra has no error types",
	"internal/daemon/configline.go":           "the TOML parser names a redefined key only in the text",
	"internal/host/link/journal.go":           "gRPC and package net put socket addresses in the text",
	"internal/daemon/main.go":                 "cobra has no error types",
	"internal/server/api/failure.go":          "shortens a message that would not fit in a gRPC header",
	"internal/transport/identity/identity.go": "the refusal of a probe is a wire format of release 0.6.0",
	"internal/transport/identity/pipe.go":     "the refusal of a probe is a wire format of release 0.6.0",
	"mvcc/errors.go":                          "Pebble appends its details to the text",
}

// errorHandlers returns the product code, except what builds, decodes or checks the text of errors.
func errorHandlers(t *testing.T) []source {
	t.Helper()
	return slices.DeleteFunc(styled(t), func(s source) bool {
		return within(s.pkg, "kv", "internal/sim", "internal/testkit") || s.path == "internal/wire/error.go"
	})
}

// TestErrorTextIsNotData rejects code that parses or edits the text of an error. It goes by syntax,
// so it misses text that has passed through a variable.
func TestErrorTextIsNotData(t *testing.T) {
	found := map[string]bool{}
	for _, s := range errorHandlers(t) {
		ast.Inspect(s.file, func(n ast.Node) bool {
			if parsesErrorText(n) || setsErrorText(n) {
				found[s.path] = true
				if readsErrorText[s.path] == "" {
					t.Errorf("%s: read a field of kv.Error, or build the text with WithMessage", s.fset.Position(n.Pos()))
				}
			}
			return true
		})
	}
	for path := range readsErrorText {
		if !found[path] {
			t.Errorf("%s needs no exception: remove it from the list", path)
		}
	}
}

var textParser = regexp.MustCompile(`^(strings|regexp)\.|^fmt\.Sscan|\.(Match|Find|ReplaceAll)\w*String\w*$`)

func parsesErrorText(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.SliceExpr:
		return isErrorText(n.X)
	case *ast.CallExpr:
		name := types.ExprString(n.Fun)
		return name != "strings.ToValidUTF8" && textParser.MatchString(name) && slices.ContainsFunc(n.Args, isErrorText)
	}
	return false
}

// setsErrorText reports whether n sets Message directly, which would leave Cause and Remedy behind.
func setsErrorText(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.AssignStmt:
		_, pointer := n.Rhs[0].(*ast.UnaryExpr) // Raft's frames have a field Message too
		return !pointer && slices.ContainsFunc(n.Lhs, isMessage)
	case *ast.CompositeLit:
		return n.Type != nil && types.ExprString(n.Type) == "kv.Error" && slices.ContainsFunc(n.Elts, func(e ast.Expr) bool {
			field, ok := e.(*ast.KeyValueExpr)
			return ok && types.ExprString(field.Key) == "Message"
		})
	}
	return false
}

func isErrorText(e ast.Expr) bool {
	if call, ok := e.(*ast.CallExpr); ok {
		method, ok := call.Fun.(*ast.SelectorExpr)
		return ok && method.Sel.Name == "Error" && len(call.Args) == 0
	}
	field, ok := e.(*ast.SelectorExpr)
	return ok && slices.Contains([]string{"Message", "Cause", "Remedy"}, field.Sel.Name)
}

func isMessage(e ast.Expr) bool {
	field, ok := e.(*ast.SelectorExpr)
	return ok && field.Sel.Name == "Message"
}

var (
	errorBuilder = regexp.MustCompile(`^kv\.Errorf$|\bKeyError$|\.WithMessage$`)
	// attemptClaim matches what holds only for one attempt of a request.
	attemptClaim = regexp.MustCompile(
		`had no effect|nothing was|wrote nothing|was not (executed|applied)|never will|try again|[;,:] retry\b`)
)

// TestCausesClaimNothing keeps remedies out of kv.Error.Cause, which an Ambiguous error repeats. It
// skips the packages whose errors no request of a router returns.
func TestCausesClaimNothing(t *testing.T) {
	for _, s := range errorHandlers(t) {
		if within(s.pkg, "embedded", "internal/backup", "internal/cli", "internal/console", "internal/daemon",
			"internal/etcd", "internal/recovery") {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || !errorBuilder.MatchString(types.ExprString(call.Fun)) {
				return true
			}
			for _, arg := range call.Args {
				if isErrorText(arg) {
					t.Errorf("%s: pass the error or its Quote instead of its text", s.fset.Position(arg.Pos()))
				}
				if hasAttemptClaim(arg) {
					t.Errorf("%s: move the outcome and the advice to WithRemedy", s.fset.Position(arg.Pos()))
				}
			}
			return true
		})
	}
}

func hasAttemptClaim(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return hasAttemptClaim(e.X) || hasAttemptClaim(e.Y)
	case *ast.BasicLit:
		return e.Kind == token.STRING && attemptClaim.MatchString(e.Value)
	}
	return false
}
