package invariant

// Mutants of the gRPC and HTTP APIs.
const (
	ReleaseHidesLoss Mutant = "ReleaseHidesLoss" // releasing a lock or a leadership reports that it was still held
)
