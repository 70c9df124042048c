package invariant

// Mutants of node health and adaptive timeouts (rules L83 to L87, L91), and of failover (L32, L34, L89, L90).
const (
	YieldToAnyone    Mutant = "YieldToAnyone"    // a leader transfers leadership after a fixed stall, regardless of its peers' health
	StallsForgotten  Mutant = "StallsForgotten"  // a leader compares its disk with its peers' current writes, not their recent worst
	SlowLeads        Mutant = "SlowLeads"        // a leader transfers leadership only if its disk stalls, not if it is merely slow
	LaggardLeads     Mutant = "LaggardLeads"     // a new leader keeps its leadership although it is far behind in applying the log
	LagUnreported    Mutant = "LagUnreported"    // placement moves leaders to a node that is far behind in applying the log
	FollowersKept    Mutant = "FollowersKept"    // an unhealthy leader steps down without releasing its followers
	RestIgnored      Mutant = "RestIgnored"      // placement moves leaders to a node that recently gave some up for health reasons
	NoBackoff        Mutant = "NoBackoff"        // a slow leader transfers leadership to nodes that have just given it up
	NoDiskSlack      Mutant = "NoDiskSlack"      // election timeouts do not allow for slow disks
	NoGrace          Mutant = "NoGrace"          // election timeouts do not allow for recently delayed heartbeats
	FreezeCounts     Mutant = "FreezeCounts"     // missed heartbeats from a frozen node lengthen the grace period
	ResetEndsPromise Mutant = "ResetEndsPromise" // a broken connection ends a node's promise not to vote, not just the extra wait for its leader
	ToTheStopping    Mutant = "ToTheStopping"    // a node that is shutting down transfers leadership to another such node
	StopsInElection  Mutant = "StopsInElection"  // a node that is shutting down does not wait for an election that it may win
	StopsTooSoon     Mutant = "StopsTooSoon"     // a node that is shutting down starts a transfer that its restarted successor ignores
	TurnAwaited      Mutant = "TurnAwaited"      // a voter waits for the turn of a candidate that cannot win
	EarlyVoteDropped Mutant = "EarlyVoteDropped" // a follower drops a pre-vote request that arrives just before its promise expires
	OverdueNamed     Mutant = "OverdueNamed"     // a follower redirects requests to a leader whose heartbeats have stopped
	EarlyDrawDropped Mutant = "EarlyDrawDropped" // a newly elected oracle drops timestamp requests until it has started
)

// Mutants of a catch-up over a thin link (rules L8, L113 and L114).
const (
	BeatsQueued     Mutant = "BeatsQueued"     // Raft's heartbeats wait behind appends
	ProbesRepeated  Mutant = "ProbesRepeated"  // every heartbeat response repeats a probe with all its entries
	QuorumAbandoned Mutant = "QuorumAbandoned" // a leader transfers its leadership while it waits for a follower that every quorum needs
)
