package invariant

// Mutants that let something pile up (rules S19 and T12). They show only after many retention periods.
const (
	MovingThresholdUnused Mutant = "MovingThresholdUnused" // a GC threshold that automatic compaction keeps moving starts no collection
	LargeValuesUncounted  Mutant = "LargeValuesUncounted"  // a pass counts only the key of a large value
	VoidEntriesKept       Mutant = "VoidEntriesKept"       // the entries of rewritten keys stay in the expiry index until they are due
)

// BulkOutrunsApplier admits commits of many keys however far the applier is behind (rule S23).
const BulkOutrunsApplier Mutant = "BulkOutrunsApplier"
