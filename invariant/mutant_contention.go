package invariant

// Mutants of the age order, claims and add locks (rules A7, F7 and F9 to F15).
const (
	YoungerPasses          Mutant = "YoungerPasses"          // a request passes an older waiter that it conflicts with
	TieUnbroken            Mutant = "TieUnbroken"            // of two attempts with equal ages, neither wounds the other
	TieQueuedByArrival     Mutant = "TieQueuedByArrival"     // attempts with equal ages wait in the order of their arrival
	ClaimNeverYields       Mutant = "ClaimNeverYields"       // an older request waits for a younger claim
	ClaimNotExtended       Mutant = "ClaimNotExtended"       // an extension leaves a claim's time unchanged
	SpansUnclaimed         Mutant = "SpansUnclaimed"         // a protected read does not claim its ranges
	AdditionsExclude       Mutant = "AdditionsExclude"       // additions take exclusive locks
	AddLocksEarly          Mutant = "AddLocksEarly"          // additions take add locks at any cluster version
	NewcomerBounds         Mutant = "NewcomerBounds"         // an add lock is granted if its own bounds hold
	FoldOnArrival          Mutant = "FoldOnArrival"          // add locks are folded in the order in which their outcomes arrive
	RestoredFloor          Mutant = "RestoredFloor"          // a new leader assumes that restored add locks commit above the timestamps that it knows
	FoldedAgain            Mutant = "FoldedAgain"            // a late duplicate of an add lock is folded
	ReadBeforeFold         Mutant = "ReadBeforeFold"         // a read does not wait for the fold of a committed add lock
	EarlierQueryShared     Mutant = "EarlierQueryShared"     // a read shares a query that was sent before its arrival
	FollowerIgnoresAddLock Mutant = "FollowerIgnoresAddLock" // a follower reads past add locks
	RecordSilent           Mutant = "RecordSilent"           // a duplicate commit is looked up only in the versions, which may not be folded yet
)
