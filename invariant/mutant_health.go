package invariant

// The mutants of health and adaptive timeouts (rules L83 to L87).
const (
	YieldToAnyone    Mutant = "YieldToAnyone"    // a leader hands over after a fixed stall, whatever its peers report
	StallsForgotten  Mutant = "StallsForgotten"  // a leader compares itself only with its peers' writes in flight
	SlowLeads        Mutant = "SlowLeads"        // a leader hands over only if its disk stalls, never if it is merely slow
	FollowersKept    Mutant = "FollowersKept"    // an unhealthy leader steps down without freeing its followers
	RestIgnored      Mutant = "RestIgnored"      // placement moves leaders to a node that is resting
	NoBackoff        Mutant = "NoBackoff"        // a slow leader hands over to nodes that have just handed over themselves
	NoDiskSlack      Mutant = "NoDiskSlack"      // elections time out as on fast disks
	NoGrace          Mutant = "NoGrace"          // elections start as in a calm cluster, however late heartbeats have been
	FreezeCounts     Mutant = "FreezeCounts"     // a frozen node's silence lengthens the grace period
	ResetEndsPromise Mutant = "ResetEndsPromise" // a broken connection ends a promise, not only the grace period
)
