//go:build !invariants

package invariant

// Expensive is true if costly checks are enabled, by the build tag "invariants".
const Expensive = false
