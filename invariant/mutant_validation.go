package invariant

// Mutants of validation without locks (rules K3 to K7).
const (
	ValidationEarly        Mutant = "ValidationEarly"        // reads are validated without locks at any cluster version
	ValidationNoAwait      Mutant = "ValidationNoAwait"      // a validation does not wait for in-flight writes
	ValidationIgnoresLocks Mutant = "ValidationIgnoresLocks" // a validation ignores the locks of committed transactions
	ValidationNoLease      Mutant = "ValidationNoLease"      // a leader confirms reads without its lease
	ValidationAwaitsLater  Mutant = "ValidationAwaitsLater"  // a validation also waits for writes above its timestamp
	HandOnValidating       Mutant = "HandOnValidating"       // a commit hands on its locks before it is validated
	ClosedWhileValidating  Mutant = "ClosedWhileValidating"  // the closed timestamp passes a commit that is validating
	ValidationUnbounded    Mutant = "ValidationUnbounded"    // a commit waits for a validation as long as for any call
)
