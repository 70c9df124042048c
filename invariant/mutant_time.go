package invariant

// The mutants of cluster time (rules T).
const (
	ClockFromBound   Mutant = "ClockFromBound"   // after an outage cluster time continues where it stopped
	OwnClockTrusted  Mutant = "OwnClockTrusted"  // the leader takes its own wall clock for the majority
	ElectionIsOutage Mutant = "ElectionIsOutage" // a new leader starts from the wall clocks
	JumpFollowed     Mutant = "JumpFollowed"     // a jump of the wall clocks is followed at once
	StepEndsTTL      Mutant = "StepEndsTTL"      // a step of cluster time counts towards TTLs
	StepEndsHolds    Mutant = "StepEndsHolds"    // holds lapse by a step of cluster time
	DoubtUnrecorded  Mutant = "DoubtUnrecorded"  // unverified periods are not recorded
	LeadAccumulates  Mutant = "LeadAccumulates"  // a new leader takes the stored bound for its clock
	WindowInherited  Mutant = "WindowInherited"  // a new leader grants at once, however far ahead the bound is
)
