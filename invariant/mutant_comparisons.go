package invariant

// Planted bugs of the comparison of replicas (docs/design/comparisons.md).
const (
	GarbageCompared Mutant = "GarbageCompared" // a checksum covers versions that other replicas may have collected
	IndexesMixed    Mutant = "IndexesMixed"    // checksums of different log indexes are compared
	AlarmVolatile   Mutant = "AlarmVolatile"   // a restart forgets that replicas differ
	MinorityDecides Mutant = "MinorityDecides" // replicas are stopped without a majority against them
	CopiesVote      Mutant = "CopiesVote"      // a copy of a disputed replica makes a majority for it
	VerdictVolatile Mutant = "VerdictVolatile" // an outvoted replica serves again after a restart
	VerdictByNode   Mutant = "VerdictByNode"   // a late verdict stops the successor of the outvoted replica
)
