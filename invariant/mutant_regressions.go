package invariant

// Mutants that restore bugs which the simulator found, but which few of its seeds reach.
const (
	ForgottenTwice     Mutant = "ForgottenTwice"     // the log forgets a group once for each destroyed replica
	CheckIDShared      Mutant = "CheckIDShared"      // the consistency checks of different nodes have the same IDs
	SumNeedsLeader     Mutant = "SumNeedsLeader"     // a follower that knows no leader drops its checksum
	DrawsOutliveTerm   Mutant = "DrawsOutliveTerm"   // timestamp requests stay queued after their leadership ends
	TimeRequestsPileUp Mutant = "TimeRequestsPileUp" // each new leadership queues another request for the current time
	ExciseUnchecked    Mutant = "ExciseUnchecked"    // a snapshot is ingested beside an unreadable block
	ResolvedAgain      Mutant = "ResolvedAgain"      // a second resolve overwrites the version of the first
	SpareCountedTwice  Mutant = "SpareCountedTwice"  // a segment and the spare that it became count as two spares
	LocalMapProvesDrop Mutant = "LocalMapProvesDrop" // a keyspace counts as dropped if one node's copy of the core lacks it
)
