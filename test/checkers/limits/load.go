package limits

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const (
	module        = "github.com/kvd-db/kvd/"
	chosenPackage = module + "test/checkers/limits/chosen"
)

// programs are the packages that import all others of the product.
var programs = []string{chosenPackage, "./cmd/kvd", "./cmd/kvcli", "./embedded"}

// source is one Go file of the product, with its types.
type source struct {
	name string // relative to the module's root
	text string
	file *ast.File
	pkg  *types.Package
	info *types.Info
}

func (s source) offset(p token.Pos) int { return int(p - s.file.FileStart) }

// loader type-checks the product's packages from source. It imports the compiled form of all
// others, which the build needs anyway.
type loader struct {
	root     string
	changed  map[string]string
	files    *token.FileSet
	checked  map[string]*types.Package
	compiled types.Importer
}

// load returns the product's files. The entries of changed replace the files below root.
func load(root string, flags []string, changed map[string]string) (sources []source, err error) {
	all, err := list(root, slices.Concat(flags, []string{"-deps"}, programs))
	if err != nil {
		return nil, err
	}
	var own []listed
	others := slices.Concat(flags, []string{"-export"})
	for _, p := range all {
		if strings.HasPrefix(p.ImportPath, module) {
			own = append(own, p)
		} else {
			others = append(others, p.ImportPath)
		}
	}
	compiled, err := list(root, others)
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for _, p := range compiled {
		exports[p.ImportPath] = p.Export
	}
	l := &loader{root: root, changed: changed, files: token.NewFileSet(), checked: map[string]*types.Package{}}
	l.compiled = importer.ForCompiler(l.files, "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) })
	for _, p := range own { // each follows its imports
		more, err := l.check(p)
		if err != nil {
			return nil, err
		}
		sources = append(sources, more...)
	}
	return sources, nil
}

// Import implements types.Importer.
func (l *loader) Import(name string) (*types.Package, error) {
	if p, ok := l.checked[name]; ok {
		return p, nil
	}
	return l.compiled.Import(name)
}

func (l *loader) check(p listed) (sources []source, err error) {
	pkg := types.NewPackage(p.ImportPath, "")
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	var files []*ast.File
	for _, base := range p.GoFiles {
		name := path.Join(strings.TrimPrefix(p.ImportPath, module), base)
		text, ok := l.changed[name]
		if !ok {
			b, err := os.ReadFile(filepath.Join(l.root, name))
			if err != nil {
				return nil, err
			}
			text = string(b)
		}
		file, err := parser.ParseFile(l.files, name, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
		sources = append(sources, source{name, text, file, pkg, info})
	}
	l.checked[p.ImportPath] = pkg
	return sources, types.NewChecker(&types.Config{Importer: l}, l.files, pkg, info).Files(files)
}

// listed is a package in the output of `go list`.
type listed struct {
	ImportPath, Export string
	GoFiles            []string
}

func list(root string, args []string) (all []listed, err error) {
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Export,GoFiles"}, args...)...)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listed
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}
