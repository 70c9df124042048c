package limits

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
)

// suffix turns the name of a constant into that of its variable.
const suffix = "_shrunk"

// Rewrite gives each of the table's constants a variable, and makes the product use it:
//
//	const pageKeys = 1000
//	var pageKeys_shrunk = chosen.Value("mvcc.pageKeys", int64(pageKeys))
//	... if n > int(pageKeys_shrunk) {
//
// It does the same for package-level constants that are computed from those. The lengths of arrays,
// local constants and tests keep the production values, and line numbers stay the same.
//
// Rewrite adds its files to changed, whose entries replace the files below root. flags are those of
// the build.
func (t *Table) Rewrite(root string, flags []string, changed map[string]string) error {
	sources, err := load(root, flags, changed)
	if err != nil {
		return err
	}
	shrunk := t.withDerived(sources)
	used := map[string]bool{}
	for _, s := range sources {
		r := rewriter{source: s, shrunk: shrunk, used: used}
		if text := r.rewriteFile(t); text != s.text {
			changed[s.name] = text
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.constants)) {
		if !used[name] {
			return fmt.Errorf("no code uses a constant %s as a number: bring test/checkers/limits/limits.txt up to date", name)
		}
	}
	return nil
}

// withDerived returns the names of the table's constants, and of those that are computed from them.
func (t *Table) withDerived(sources []source) map[string]bool {
	shrunk := map[string]bool{}
	for name := range t.constants {
		shrunk[name] = true
	}
	for before := 0; before != len(shrunk); {
		before = len(shrunk)
		for _, s := range sources {
			s.eachConstant(func(c types.Object, value ast.Expr) {
				for n := range ast.Preorder(value) {
					if shrunk[s.constantAt(n)] {
						shrunk[nameOf(c)] = true
					}
				}
			})
		}
	}
	return shrunk
}

// eachConstant calls fn for the file's package-level constants that have a value of their own.
func (s source) eachConstant(fn func(c types.Object, value ast.Expr)) {
	for _, decl := range s.file.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok != token.CONST {
			continue
		}
		for _, spec := range d.Specs {
			v := spec.(*ast.ValueSpec)
			for i, value := range v.Values {
				if c := s.pkg.Scope().Lookup(v.Names[i].Name); c != nil {
					fn(c, value)
				}
			}
		}
	}
}

// constantAt returns the name of the package-level constant that n refers to, or "".
func (s source) constantAt(n ast.Node) string {
	if selector, ok := n.(*ast.SelectorExpr); ok {
		n = selector.Sel
	}
	id, _ := n.(*ast.Ident)
	if c, ok := s.info.Uses[id].(*types.Const); ok && c.Pkg() != nil && c.Parent() == c.Pkg().Scope() {
		return nameOf(c)
	}
	return ""
}

func nameOf(c types.Object) string {
	return strings.TrimPrefix(c.Pkg().Path(), module) + "." + c.Name()
}

// rewriter rewrites one file.
type rewriter struct {
	source
	shrunk, used map[string]bool
	imports      []string // the packages that the new code needs
}

func (r *rewriter) rewriteFile(t *Table) string {
	head := r.offset(r.file.Name.End())
	body := r.replace(r.file, head, len(r.text))
	r.eachConstant(func(c types.Object, value ast.Expr) {
		if !r.shrunk[nameOf(c)] {
			return
		}
		text := "int64(" + r.replace(value, r.offset(value.Pos()), r.offset(value.End())) + ")"
		if choice, ok := t.constants[nameOf(c)]; ok {
			text = fmt.Sprintf("%s.Value(%q, %s)", r.alias(chosenPackage), choice, text)
		}
		body += fmt.Sprintf("var %s = %s\n", c.Name()+suffix, text)
	})
	text := r.text[:head]
	for _, path := range r.imports {
		text += fmt.Sprintf("; import %s %q", r.alias(path), path)
	}
	return text + body
}

// replace returns the text between two offsets, with variables in place of the constants in root.
func (r *rewriter) replace(root ast.Node, from, to int) string {
	var out strings.Builder
	ast.PreorderStack(root, nil, func(n ast.Node, enclosing []ast.Node) bool {
		switch n := n.(type) {
		case *ast.ArrayType:
			return false
		case *ast.GenDecl:
			return n.Tok != token.CONST
		}
		name := r.constantAt(n)
		if !r.shrunk[name] {
			return true
		}
		r.used[name] = true
		start, end := r.offset(n.Pos()), r.offset(n.End())
		fmt.Fprintf(&out, "%s%s(%s)", r.text[from:start], r.typeOf(append(enclosing, n)), r.text[start:end]+suffix)
		from = end
		return false
	})
	return out.String() + r.text[from:to]
}

// typeOf returns the type that the last node of a path takes. An untyped constant takes it from the
// expressions around it.
func (r *rewriter) typeOf(path []ast.Node) string {
	for _, n := range slices.Backward(path) {
		e, _ := n.(ast.Expr)
		t := r.info.TypeOf(e)
		if t == nil {
			break
		}
		if b, ok := t.Underlying().(*types.Basic); ok && b.Info()&types.IsNumeric != 0 && b.Info()&types.IsUntyped == 0 {
			return types.TypeString(t, func(p *types.Package) string { return r.alias(p.Path()) })
		}
	}
	return "int64"
}

// alias imports a package under a name that the file cannot have shadowed.
func (r *rewriter) alias(path string) string {
	if path == r.pkg.Path() {
		return ""
	}
	if !slices.Contains(r.imports, path) {
		r.imports = append(r.imports, path)
	}
	return fmt.Sprint("import", slices.Index(r.imports, path), suffix)
}
