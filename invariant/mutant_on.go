//go:build mutants

package invariant

var planted Mutant

// Plant enables one planted bug for the whole process. Call it once, before anything else runs.
func Plant(m Mutant) { planted = m }

// Mutated reports whether the planted bug m is enabled.
func Mutated(m Mutant) bool { return planted == m }

// MutantsBuilt is true if this binary can enable planted bugs.
const MutantsBuilt = true
