package invariant

// Mutants that let something pile up (rules S19 and T12). They show only after many retention periods.
const (
	MovingThresholdUnused Mutant = "MovingThresholdUnused" // a GC threshold that automatic compaction keeps moving starts no collection
	LargeValuesUncounted  Mutant = "LargeValuesUncounted"  // a pass counts only the key of a large value
	VoidEntriesKept       Mutant = "VoidEntriesKept"       // the entries of rewritten keys stay in the expiry index until they are due
)

// BulkOutrunsApplier admits commits of many keys however far the applier is behind (rule S23).
const BulkOutrunsApplier Mutant = "BulkOutrunsApplier"

// Mutants of the estimates that stand in for passes (rule S24).
const (
	OverwritesGrow Mutant = "OverwritesGrow" // every sample adds to the size, not only those of new keys
	DriftIgnored   Mutant = "DriftIgnored"   // an estimate stays in use although the live samples contradict it
	PassPostponed  Mutant = "PassPostponed"  // a pass waits for as long as writes continue
)
