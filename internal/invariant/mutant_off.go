//go:build !mutants

package invariant

// Plant does nothing in a binary without the build tag "mutants".
func Plant(Mutant) {}

// Mutated always returns false without the build tag "mutants", so the compiler removes the branch.
func Mutated(Mutant) bool { return false }

// MutantsBuilt is true if this binary can enable planted bugs.
const MutantsBuilt = false
