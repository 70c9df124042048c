package invariant

// Planted bugs of merges (docs/design/merges.md).
const (
	MergeMajority   Mutant = "MergeMajority"   // a merge commits once a majority of the replicas is frozen
	MergeUnflushed  Mutant = "MergeUnflushed"  // a replica confirms a freeze that a crash can undo
	MergeThawTimer  Mutant = "MergeThawTimer"  // a frozen leader thaws after a timeout of its own
	MergeVolatile   Mutant = "MergeVolatile"   // a freeze does not bind later leaders
	MergeClosesOn   Mutant = "MergeClosesOn"   // a frozen leader keeps publishing closed timestamps
	MergeLowHorizon Mutant = "MergeLowHorizon" // the merged partition takes the lower GC threshold and outcome horizon
	MergeOrphans    Mutant = "MergeOrphans"    // replicas that are due to be converted are deleted as orphans
	MergeAwaited    Mutant = "MergeAwaited"    // transactions wait for a partition that was merged
)
