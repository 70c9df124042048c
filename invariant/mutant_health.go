package invariant

// Mutants of node health and adaptive timeouts (rules L83 to L87).
const (
	YieldToAnyone    Mutant = "YieldToAnyone"    // a leader transfers leadership after a fixed stall, regardless of its peers' health
	StallsForgotten  Mutant = "StallsForgotten"  // a leader compares itself only with its peers' in-flight writes
	SlowLeads        Mutant = "SlowLeads"        // a leader transfers leadership only if its disk stalls, not if it is merely slow
	FollowersKept    Mutant = "FollowersKept"    // an unhealthy leader steps down without releasing its followers
	RestIgnored      Mutant = "RestIgnored"      // placement moves leaders to a node that is resting
	NoBackoff        Mutant = "NoBackoff"        // a slow leader transfers leadership to nodes that have just given it up
	NoDiskSlack      Mutant = "NoDiskSlack"      // election timeouts do not allow for slow disks
	NoGrace          Mutant = "NoGrace"          // election timeouts do not allow for recently delayed heartbeats
	FreezeCounts     Mutant = "FreezeCounts"     // missed heartbeats from a frozen node lengthen the grace period
	ResetEndsPromise Mutant = "ResetEndsPromise" // a broken connection ends a support promise, not only the grace period
)
