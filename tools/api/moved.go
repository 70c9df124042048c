package main

import (
	"fmt"
	"go/token"
	"go/types"
	"strings"
)

// apidiff does not follow an alias into another package. When a type moves, it reports the type and
// every declaration that mentions it as changed, and it stops comparing the type's fields and
// methods. This file closes both gaps with a compile test: it writes each declaration's type as a
// program for the release would, type-checks that text against the tree, and requires the result to
// be identical to the type that the declaration has now.

// followAliases returns the declarations that pass this test, named as apidiff names them, and the
// incompatible changes to the members of moved types.
func followAliases(old, tree []*types.Package) (intact map[string]bool, changes []string) {
	p := newProgram(tree)
	intact = map[string]bool{}
	for _, pkg := range old {
		now := p.packages[pkg.Path()]
		if now == nil {
			continue
		}
		prefix := "." + strings.TrimPrefix(pkg.Path(), modulePath) + "."
		for _, name := range pkg.Scope().Names() {
			was, is := pkg.Scope().Lookup(name), now.Scope().Lookup(name)
			if !was.Exported() || is == nil || fmt.Sprintf("%T", was) != fmt.Sprintf("%T", is) {
				continue
			}
			intact[prefix+name] = p.identical(was.Type(), is.Type()) && sameValue(was, is)
			if t, ok := was.(*types.TypeName); !ok || t.IsAlias() {
				continue
			}
			target, _ := types.Unalias(is.Type()).(*types.Named)
			moved := target == nil || target.Obj().Pkg() != now
			intact[prefix+name] = moved && p.sameShape(was.Type(), is.Type())
			before, after := members(name, was.Type()), members(name, is.Type())
			for member, t := range before {
				intact[prefix+member] = after[member] != nil && p.identical(t, after[member])
				if moved && after[member] == nil {
					changes = append(changes, prefix+member+": removed")
				} else if moved && !intact[prefix+member] {
					changes = append(changes, fmt.Sprintf("%s%s: changed from %s to %s", prefix, member, t, after[member]))
				}
			}
		}
	}
	return intact, changes
}

// sameValue reports whether a constant kept its value. It is true for other declarations.
func sameValue(was, is types.Object) bool {
	c, ok := was.(*types.Const)
	return !ok || c.Val().ExactString() == is.(*types.Const).Val().ExactString()
}

// members returns the types of the exported fields and methods of a type with the given name.
func members(name string, t types.Type) map[string]types.Type {
	all := map[string]types.Type{}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for f := range s.Fields() {
			if f.Exported() {
				all[name+"."+f.Name()] = f.Type()
			}
		}
	}
	for receiver, t := range map[string]types.Type{name: t, "(*" + name + ")": types.NewPointer(t)} {
		for m := range types.NewMethodSet(t).Methods() {
			if m.Obj().Exported() {
				all[receiver+"."+m.Obj().Name()] = m.Type()
			}
		}
	}
	return all
}

// program is an empty package that imports the packages of the tree and their dependencies.
type program struct {
	self     *types.Package
	packages map[string]*types.Package // by import path
	names    map[string]string         // the local name of each import path
}

func newProgram(tree []*types.Package) *program {
	p := &program{self: types.NewPackage("program", "program"), packages: map[string]*types.Package{}, names: map[string]string{}}
	for queue := tree[:len(tree):len(tree)]; len(queue) > 0; queue = queue[1:] {
		if pkg := queue[0]; p.packages[pkg.Path()] == nil {
			name := fmt.Sprint("import", len(p.packages))
			p.packages[pkg.Path()], p.names[pkg.Path()] = pkg, name
			p.self.Scope().Insert(types.NewPkgName(token.NoPos, p.self, name, pkg))
			queue = append(queue, pkg.Imports()...)
		}
	}
	return p
}

// identical reports whether the source text of a released type denotes the type `is` in the tree.
func (p *program) identical(was, is types.Type) bool {
	text := types.TypeString(was, func(pkg *types.Package) string { return p.names[pkg.Path()] })
	got, err := types.Eval(token.NewFileSet(), p.self, token.NoPos, text)
	return err == nil && types.Identical(got.Type, is)
}

// sameShape reports whether a moved type kept its underlying type. A struct may gain fields, as
// long as it stays comparable; its existing fields are compared as members.
func (p *program) sameShape(was, is types.Type) bool {
	if _, ok := was.Underlying().(*types.Struct); !ok {
		return p.identical(was.Underlying(), is.Underlying())
	}
	_, ok := is.Underlying().(*types.Struct)
	return ok && (types.Comparable(is) || !types.Comparable(was))
}
