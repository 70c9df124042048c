package arch

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

const (
	module = "github.com/kvd-db/kvd/"
	root   = "../../.."
)

type source struct {
	path  string // slash-separated path relative to root
	pkg   string // directory of the file
	test  bool
	lines int
	file  *ast.File
	fset  *token.FileSet
}

// sources parses every hand-written Go file of the module.
func sources(t *testing.T) []source {
	t.Helper()
	var out []source
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel(root, path)
		rel = filepath.ToSlash(rel)
		if d.IsDir() {
			if strings.HasPrefix(d.Name(), ".") && rel != "." || d.Name() == "testdata" || rel == "bin" || rel != "." && hasModule(path) {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(rel, ".go") || strings.HasSuffix(rel, ".pb.go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		fset := token.NewFileSet()
		f, err := parser.ParseFile(fset, rel, text, parser.ParseComments)
		if err != nil {
			return err
		}
		dir := filepath.ToSlash(filepath.Dir(rel))
		out = append(out, source{
			path: rel, pkg: dir, test: strings.HasSuffix(rel, "_test.go"),
			lines: strings.Count(string(text), "\n"), file: f, fset: fset,
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(out) < 50 {
		t.Fatalf("only %d files found: the test looks at the wrong folder", len(out))
	}
	return out
}

// hasModule reports whether a folder is the root of a module.
func hasModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// within reports whether a package is in one of the folders.
func within(pkg string, folders ...string) bool {
	return slices.ContainsFunc(folders, func(f string) bool { return strings.HasPrefix(pkg+"/", f+"/") })
}

// subjectOf returns the innermost subject that contains a package, and its layer. A helper is a
// subject of its own.
func subjectOf(pkg string) (subject string, layer float64) {
	subject, layer = pkg, 0.5
	for i, subjects := range layers {
		for _, s := range subjects {
			if within(pkg, s) {
				subject, layer = s, float64(i)
			}
		}
	}
	return subject, layer
}

func TestImportsGoDown(t *testing.T) {
	for _, s := range sources(t) {
		subject, layer := subjectOf(s.pkg)
		for _, imp := range s.file.Imports {
			path, _ := strconv.Unquote(imp.Path.Value)
			if strings.HasPrefix(path, "github.com/cockroachdb/pebble") && s.pkg != "mvcc" {
				t.Errorf("%s imports %s: mvcc is the only importer of Pebble", s.path, path)
			}
			pkg, ours := strings.CutPrefix(path, module)
			if !ours || s.test {
				continue
			}
			other, otherLayer := subjectOf(pkg)
			// The compiler's ban on cycles suffices at the bottom, and among the helpers.
			if otherLayer > layer || otherLayer == layer && other != subject && layer >= 1 && subject != "test" {
				t.Errorf("%s imports %s, which is not in a lower layer", s.path, pkg)
			}
		}
	}
}

// TestExamplesCanBeCopied keeps the examples to the packages that a program in another module may import.
// Their tests may use kvd's own helpers.
func TestExamplesCanBeCopied(t *testing.T) {
	for _, s := range sources(t) {
		if !within(s.pkg, "examples") || s.test {
			continue
		}
		for _, imp := range s.file.Imports {
			path, _ := strconv.Unquote(imp.Path.Value)
			pkg, ours := strings.CutPrefix(path, module)
			if ours && !within(pkg, "client", "embedded", "kv", "proto/apipb", "proto/kvpb", "examples") {
				t.Errorf("%s imports %s, which is not promised to programs", s.path, pkg)
			}
		}
	}
}

// bannedCalls lists, by package, the functions that make their caller nondeterministic.
var bannedCalls = map[string][]string{
	"time": {"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "Tick", "NewTimer", "NewTicker"},
	"rand": {"Int", "IntN", "Int64", "Int64N", "Uint64", "Uint64N", "Float64", "Perm", "Shuffle", "N", "Read"},
	"os":   nil, "net": nil,
}

func TestDeterministicPackages(t *testing.T) {
	for _, s := range sources(t) {
		if !slices.Contains(deterministic, s.pkg) || s.test {
			continue
		}
		for _, imp := range s.file.Imports {
			path, _ := strconv.Unquote(imp.Path.Value)
			switch {
			case path == "sync", path == "os", path == "net", path == "context", path == "google.golang.org/grpc",
				path == "sync/atomic" && s.path != "replication/lease.go": // reads outside the event loop check the lease through one atomic (L18)
				t.Errorf("%s imports %s: a deterministic package has no world", s.path, path)
			}
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s: a deterministic package starts no goroutine", s.fset.Position(n.Pos()))
			case *ast.SelectStmt, *ast.SendStmt:
				t.Errorf("%s: a deterministic package has no channels", s.fset.Position(n.Pos()))
			case *ast.CallExpr:
				banned(t, s, n)
			}
			return true
		})
	}
}

func banned(t *testing.T, s source, n *ast.CallExpr) {
	sel, ok := n.Fun.(*ast.SelectorExpr)
	if !ok {
		return
	}
	pkg, ok := sel.X.(*ast.Ident)
	if !ok || pkg.Obj != nil {
		return
	}
	names, ok := bannedCalls[pkg.Name]
	if ok && (names == nil || slices.Contains(names, sel.Sel.Name)) && imported(s, pkg.Name) {
		t.Errorf("%s: a deterministic package does not call %s.%s", s.fset.Position(n.Pos()), pkg.Name, sel.Sel.Name)
	}
}

func imported(s source, name string) bool {
	for _, imp := range s.file.Imports {
		path, _ := strconv.Unquote(imp.Path.Value)
		if imp.Name != nil && imp.Name.Name == name || imp.Name == nil && (strings.HasSuffix(path, "/"+name) || path == name || path == "math/rand/v2" && name == "rand") {
			return true
		}
	}
	return false
}

func TestSizes(t *testing.T) {
	large := 0
	for _, s := range sources(t) {
		if s.lines > fileLinesMax {
			t.Errorf("%s has %d lines, more than %d: split it", s.path, s.lines, fileLinesMax)
		}
		if s.lines > fileLinesGood && !s.test {
			large++
			t.Logf("%s has %d lines", s.path, s.lines)
		}
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || s.test {
				continue
			}
			lines := s.fset.Position(f.End()).Line - s.fset.Position(f.Pos()).Line
			if lines > functionLinesMax {
				t.Errorf("%s: function %s has %d lines, more than %d", s.path, f.Name.Name, lines, functionLinesMax)
			}
		}
	}
	if large > largeFilesMax {
		t.Errorf("%d files have more than %d lines, the ratchet allows %d", large, fileLinesGood, largeFilesMax)
	}
}

// TestWords rejects generic package names.
func TestWords(t *testing.T) {
	for _, s := range sources(t) {
		for _, part := range strings.Split(s.pkg, "/") {
			if slices.Contains([]string{"util", "utils", "common", "helpers", "types", "misc", "base"}, part) {
				t.Errorf("%s: a package is a noun of the domain, not %q", s.path, part)
			}
		}
	}
}

// TestDocs checks that every package has a package comment.
func TestDocs(t *testing.T) {
	documented := map[string]bool{}
	for _, s := range sources(t) {
		if !s.test {
			documented[s.pkg] = documented[s.pkg] || s.file.Doc != nil
		}
	}
	for pkg, ok := range documented {
		if !ok {
			t.Errorf("package %s has no package comment", pkg)
		}
	}
}

// TestPartitionStandsAlone checks that the single-partition code compiles without the code for
// distributed transactions.
func TestPartitionStandsAlone(t *testing.T) {
	testenv.Long(t)
	files, err := filepath.Glob(root + "/partition/*.go")
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"build", "-o", os.DevNull}
	for _, f := range files {
		if name := filepath.Base(f); !strings.HasSuffix(name, "_test.go") && !strings.HasPrefix(name, "distributed") {
			args = append(args, name)
		}
	}
	cmd := exec.Command("go", args...)
	cmd.Dir = root + "/partition"
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: what concerns several partitions goes through partition/layer.go\n%s", err, out)
	}
}

// TestKVDStandsWithoutEtcd checks that package daemon and its tests compile without internal/etcd/api,
// internal/etcd/port and internal/daemon/etcd*.go, and that no command then depends on etcd's API.
func TestKVDStandsWithoutEtcd(t *testing.T) {
	testenv.Long(t)
	const api = "go.etcd.io/etcd/api/"
	gone := map[string]string{} // an empty replacement deletes a file
	for _, pattern := range []string{"internal/etcd/api/*.go", "internal/etcd/port/*.go", "internal/daemon/etcd*.go"} {
		files, err := filepath.Glob(root + "/" + pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(files), err)
		}
		for _, f := range files {
			path, err := filepath.Abs(f)
			if err != nil {
				t.Fatal(err)
			}
			gone[path] = ""
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": gone})
	if err != nil {
		t.Fatal(err)
	}
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) string {
		cmd := exec.Command("go", args...)
		cmd.Dir = root
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	run("vet", "-overlay", overlay, "./internal/daemon")
	if deps := run("list", "-overlay", overlay, "-deps", "-test", "./cmd/...", "./internal/daemon", "./internal/cli/..."); strings.Contains(deps, api) {
		t.Errorf("something else imports %s", api)
	}
	if deps := run("list", "-deps", "./cmd/kvd"); !strings.Contains(deps, api) {
		t.Error("kvd does not need it either way: the test shows nothing")
	}
}
