package invariant

// Mutants of cluster time (rules T).
const (
	ClockFromBound   Mutant = "ClockFromBound"   // after an outage, cluster time continues where it stopped
	OwnClockTrusted  Mutant = "OwnClockTrusted"  // the leader uses its own wall clock instead of the majority's
	ElectionIsOutage Mutant = "ElectionIsOutage" // a new leader restarts cluster time from the wall clocks
	JumpFollowed     Mutant = "JumpFollowed"     // cluster time follows a jump of the wall clocks immediately
	StepEndsTTL      Mutant = "StepEndsTTL"      // a step of cluster time counts toward TTLs
	StepEndsHolds    Mutant = "StepEndsHolds"    // a step of cluster time expires GC holds
	DoubtUnrecorded  Mutant = "DoubtUnrecorded"  // periods in which cluster time was unverified are not recorded (rule T7)
	LeadAccumulates  Mutant = "LeadAccumulates"  // a new leader uses the stored timestamp bound as its clock
	WindowInherited  Mutant = "WindowInherited"  // a new leader issues timestamps at once, however far the stored bound is ahead of its clock
)
