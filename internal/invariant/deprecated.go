package invariant

// These bugs were planted in revision.Tail.
//
// Deprecated: Nodes do not use a Tail, so planting these bugs has no effect.
const (
	TailSkips     Mutant = "TailSkips"
	TailUnapplied Mutant = "TailUnapplied"
	TailEarly     Mutant = "TailEarly"
)

// These bugs were planted in a queue that ordered the commits of one event loop.
//
// Deprecated: Commits wait at their keys, so planting these bugs has no effect.
const (
	TurnEarly   Mutant = "TurnEarly"
	TurnOlder   Mutant = "TurnOlder"
	TurnStarved Mutant = "TurnStarved"
)
