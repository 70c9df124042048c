package invariant

// Mutants of the timeouts between regions (rules L120 and L121).
const (
	DistanceIgnored   Mutant = "DistanceIgnored"   // the timeouts of elections do not allow for the round trip
	NoGivingWay       Mutant = "NoGivingWay"       // two voters whose pre-vote requests have crossed both campaign
	TransferHurried   Mutant = "TransferHurried"   // Raft's election timeout, which ends a transfer, does not allow for the round trip
	ValidationHurried Mutant = "ValidationHurried" // a commit takes locks because a distant partition validates its reads too late
)
