package main

import (
	"go/types"
	"regexp"
	"strings"
)

// publicPackages are the packages whose exported names are all promised, by the directory of their module.
var publicPackages = map[string][]string{
	".":             {"./client", "./client/kvtest", "./client/tuple", "./embedded"},
	"client/kvotel": {"."},
}

// sharedPackage serves both programs and the server, so only a part of it is promised.
const sharedPackage = "kv"

// documented are the names in sharedPackage that the manual gives to programs, although no
// declaration in publicPackages mentions them.
var documented = []string{"Error", "KeyBytesMax", "KindOf", "ValueBytesMax"}

// exposed is a set of names in sharedPackage.
type exposed map[string]bool

// exposedNames returns the promised names of sharedPackage: the documented ones, the types that a
// program reaches from those or from publicPackages, and the constants of these types.
func exposedNames(all []*types.Package) exposed {
	e, shared := exposed{}, types.NewScope(nil, 0, 0, "")
	for _, p := range all {
		if isShared(p) {
			shared = p.Scope()
			continue
		}
		for _, name := range p.Scope().Names() {
			e.addDeclaration(p.Scope().Lookup(name))
		}
	}
	for _, name := range documented {
		if o := shared.Lookup(name); o != nil {
			e.addDeclaration(o)
			e[name] = true
		}
	}
	for _, name := range shared.Names() {
		if c, ok := shared.Lookup(name).(*types.Const); ok {
			if t, ok := c.Type().(*types.Named); ok && isShared(t.Obj().Pkg()) && e[t.Obj().Name()] {
				e[name] = true
			}
		}
	}
	return e
}

func isShared(p *types.Package) bool { return p != nil && p.Path() == modulePath+"/"+sharedPackage }

func (e exposed) addDeclaration(o types.Object) {
	if !o.Exported() {
		return
	}
	if t, ok := o.Type().(*types.Named); ok && t.Obj() == o && !isShared(o.Pkg()) {
		e.addMembers(t)
	}
	e.addType(o.Type())
}

func (e exposed) addMembers(t *types.Named) {
	e.addType(t.Underlying())
	for m := range t.Methods() {
		e.addDeclaration(m)
	}
}

// addType adds the shared types that t mentions. It does not look into the types of other packages.
func (e exposed) addType(t types.Type) {
	switch t := t.(type) {
	case *types.Alias:
		if isShared(t.Obj().Pkg()) {
			e[t.Obj().Name()] = true
		}
		e.addType(types.Unalias(t))
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			e.addType(argument)
		}
		if name := t.Obj().Name(); isShared(t.Obj().Pkg()) && !e[name] {
			e[name] = true
			e.addMembers(t)
		}
	case *types.Map:
		e.addType(t.Key())
		e.addType(t.Elem())
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		e.addType(t.Elem())
	case *types.Struct:
		for f := range t.Fields() {
			e.addDeclaration(f)
		}
	case *types.Interface:
		for m := range t.Methods() {
			e.addDeclaration(m)
		}
	case *types.Signature:
		e.addType(t.Params())
		e.addType(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			e.addType(v.Type())
		}
	}
}

// sharedSubject finds the declaration in a message such as "./kv.(*Error).Unwrap: removed".
var sharedSubject = regexp.MustCompile(`^\./` + sharedPackage + `\.\(?\*?(\w+)`)

// promises reports whether a message of apidiff concerns a promised name.
func (e exposed) promises(message string) bool {
	if strings.HasPrefix(message, "./client.Internal") || strings.HasPrefix(message, "./client.internal.") ||
		strings.HasPrefix(message, "./client.delegate") {
		return false // only kvd's own packages use these
	}
	m := sharedSubject.FindStringSubmatch(message)
	return m == nil || e[m[1]]
}
