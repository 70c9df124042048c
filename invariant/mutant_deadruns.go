package invariant

// Mutants of skipping runs of tombstones in scans (rule S13).
const (
	DeadRunKept    Mutant = "DeadRunKept"    // a write into a recorded run of tombstones does not split the run
	DeadRunTooNew  Mutant = "DeadRunTooNew"  // a scan skips keys that were deleted after its timestamp
	DeadRunLate    Mutant = "DeadRunLate"    // a scan records a run although its engine snapshot is out of date
	DeadRunWritten Mutant = "DeadRunWritten" // a write during a scan does not shorten the run that the scan records
)
