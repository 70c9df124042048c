// Package invariant provides assertions. Check is always enabled. Costly checks are guarded by `if
// invariant.Expensive` and compiled in only with the build tag "invariants". A failed assertion
// panics with a description of the invariant.
//
// The package also defines the planted bugs, or mutants: deliberate defects that prove that the
// tests detect a broken rule (test/checkers/planted/bugs). They can be enabled only with the build tag
// "mutants".
package invariant

import (
	"fmt"
	"strings"
)

const violated = "invariant violated: "

// Check panics with the formatted description of an invariant unless ok is true.
func Check(ok bool, sentence string, args ...any) {
	if !ok {
		panic(violated + fmt.Sprintf(sentence, args...))
	}
}

// Violated panics with the formatted description of a broken invariant. Hot paths use it instead of
// Check, whose arguments allocate even when the check passes.
func Violated(sentence string, args ...any) { Check(false, sentence, args...) }

// Broken reports whether a recovered panic value comes from a failed assertion. The caller must not
// continue after such a panic.
func Broken(recovered any) bool {
	s, ok := recovered.(string)
	return ok && strings.HasPrefix(s, violated)
}
