package invariant

// The mutants of dropping keyspaces (rules Q1 to Q7).
const (
	SealVolatile  Mutant = "SealVolatile"  // a new leader does not know that its partition is sealed
	DrainedEarly  Mutant = "DrainedEarly"  // a sealed partition counts as drained while a record remains
	SealingIsGone Mutant = "SealingIsGone" // a keyspace counts as gone while its partitions still drain
	GoneAwaited   Mutant = "GoneAwaited"   // a record waits for a participant that is gone
	LostUnsaved   Mutant = "LostUnsaved"   // a lock whose outcome is lost is removed without saving its value
	StagingLost   Mutant = "StagingLost"   // a recovery takes a participant that was deleted undrained for a refusal
)
