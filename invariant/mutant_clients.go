package invariant

// Mutants of the Go client, which also serves the HTTP and gRPC APIs.
const (
	OpenScanUnchecked  Mutant = "OpenScanUnchecked"  // a scan that is open at the commit is not validated
	ScanKeepsBuffer    Mutant = "ScanKeepsBuffer"    // a scan takes its conflict range from the caller's buffer
	OutcomeByName      Mutant = "OutcomeByName"      // an outcome query goes to a new keyspace of the same name
	ReadBeforeKeyspace Mutant = "ReadBeforeKeyspace" // a new keyspace seems to be empty at the timestamps of its predecessor
	TwoExpiries        Mutant = "TwoExpiries"        // a second write with KeepTTL adds its TTL to the one that was kept
)
