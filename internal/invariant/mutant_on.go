//go:build mutants

package invariant

import (
	"slices"
	"strings"
)

var planted []string

// Plant enables a planted bug, or several whose names are separated by commas, for the whole process.
// Call it once, before anything else runs.
func Plant(m Mutant) { planted = strings.Split(string(m), ",") }

// Mutated reports whether the planted bug m is enabled.
func Mutated(m Mutant) bool { return slices.Contains(planted, string(m)) }

// MutantsBuilt is true if this binary can enable planted bugs.
const MutantsBuilt = true
