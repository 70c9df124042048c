package arch

import (
	"go/ast"
	"maps"
	"slices"
	"strings"
	"testing"
)

// methodsMax is the number of methods above which a type must be divided into parts.
const methodsMax = 90

// methodCeilings lists the types that exceed methodsMax. A ceiling may only be lowered.
var methodCeilings = map[string]int{
	"sim.World": 157,
}

// TestMethods limits the number of methods of each type outside the tests. A ceiling must equal
// the type's current count, so that a type that has shrunk cannot grow back.
func TestMethods(t *testing.T) {
	counts := map[string]int{}
	for _, s := range sources(t) {
		if s.test || strings.HasPrefix(s.pkg, "test/") {
			continue
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil {
				counts[s.pkg+"."+receiverName(f.Recv.List[0].Type)]++
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if limit := max(methodsMax, methodCeilings[name]); counts[name] > limit {
			t.Errorf("%s has %d methods, more than %d: divide it into parts that own their state", name, counts[name], limit)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(methodCeilings)) {
		switch n := counts[name]; {
		case n <= methodsMax:
			t.Errorf("%s has only %d methods: remove it from methodCeilings", name, n)
		case n < methodCeilings[name]:
			t.Errorf("%s has only %d methods: lower its entry in methodCeilings", name, n)
		}
	}
}

// receiverName returns the name of a receiver's type, without a pointer or type parameters.
func receiverName(e ast.Expr) (name string) {
	ast.Inspect(e, func(n ast.Node) bool {
		if id, ok := n.(*ast.Ident); ok && name == "" {
			name = id.Name
		}
		return name == ""
	})
	return name
}
