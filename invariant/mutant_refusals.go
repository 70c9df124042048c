package invariant

// Mutants of commits that fail because of stored values (rules C8 to C10).
const (
	FailureBeforeReads Mutant = "FailureBeforeReads" // a partition reports a failed write although its own reads are outdated
	FirstFailureWins   Mutant = "FirstFailureWins"   // a partition reports the failure that it encounters first
	RefusalUnchecked   Mutant = "RefusalUnchecked"   // a failed write is reported without regard to the reads of other partitions
	RecheckSkipsSpans  Mutant = "RecheckSkipsSpans"  // a recheck validates keys, but not ranges
	RecheckSkipsWrites Mutant = "RecheckSkipsWrites" // a recheck does not look for failures that take precedence
	RecheckOnce        Mutant = "RecheckOnce"        // a failure that a recheck finds is reported without another round
)
