package invariant

// These bugs were planted in revision.Tail.
//
// Deprecated: Nodes do not use a Tail, so planting these bugs has no effect.
const (
	TailSkips     Mutant = "TailSkips"
	TailUnapplied Mutant = "TailUnapplied"
	TailEarly     Mutant = "TailEarly"
)
