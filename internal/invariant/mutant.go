package invariant

// This file declares the mutants of replication, membership and placement.

// Mutant identifies a planted bug, which disables one design rule. The rules in docs/design cite
// these names, so an undetected mutant points to an untested rule. The comment on a mutant
// describes the faulty behavior.
type Mutant string

// Mutants of the confirmation of leaders.
const (
	ClocksTrusted        Mutant = "ClocksTrusted"        // leases are used by default
	EarlierRound         Mutant = "EarlierRound"         // a read relies on a round that began before it arrived
	InquiryAnyEpoch      Mutant = "InquiryAnyEpoch"      // a response counts although the follower's binding has ended
	InquiryAfterTransfer Mutant = "InquiryAfterTransfer" // a response counts although a transfer may have released the follower
	OldChangeUnbinds     Mutant = "OldChangeUnbinds"     // a configuration from before the leader was a voter ends a binding
	GrantUnconfirmed     Mutant = "GrantUnconfirmed"     // the oracle responds without a confirmation
	PastUnconfirmed      Mutant = "PastUnconfirmed"      // a leader serves timestamps that are newer than its confirmation
	LockedPastServed     Mutant = "LockedPastServed"     // a read of the past that has met a lock needs no confirmation
	DrawAnyEpoch         Mutant = "DrawAnyEpoch"         // a timestamp request counts although its sender's binding ended
	DrawOfMinority       Mutant = "DrawOfMinority"       // a timestamp request confirms an oracle with five voters
	AdminUnconfirmed     Mutant = "AdminUnconfirmed"     // the core serves admin requests without a confirmation
)

// Mutants of liveness and leases.
const (
	FromReceive        Mutant = "FromReceive"
	NoMargin           Mutant = "NoMargin"
	NoRestartRefusal   Mutant = "NoRestartRefusal"
	NotSticky          Mutant = "NotSticky"
	NoReleaseByVote    Mutant = "NoReleaseByVote"
	FrameTag           Mutant = "FrameTag"
	JointUnion         Mutant = "JointUnion"
	NoMark             Mutant = "NoMark"
	MarkNoEpoch        Mutant = "MarkNoEpoch"
	NoOwnTerm          Mutant = "NoOwnTerm"
	LeaseAfterTransfer Mutant = "LeaseAfterTransfer"
	TermNotCompared    Mutant = "TermNotCompared"
	CachedClock        Mutant = "CachedClock"
	CheckBefore        Mutant = "CheckBefore" // the lease is checked before a read instead of after it; harmless by rule L17
	NoCheckQuorum      Mutant = "NoCheckQuorum"
	NoWakeOnEpoch      Mutant = "NoWakeOnEpoch"
	NoWakeOnResume     Mutant = "NoWakeOnResume"
	TransferForgotten  Mutant = "TransferForgotten"
	SuccessorDeposed   Mutant = "SuccessorDeposed"
	SuccessorOvertaken Mutant = "SuccessorOvertaken"
	NoIncRelease       Mutant = "NoIncRelease"
	HeldDropped        Mutant = "HeldDropped"   // a leader that is no longer a voter does not release its followers (rules L23, L82)
	TransferBlind      Mutant = "TransferBlind" // leadership is transferred however far the target's log lags
	NoFarewell         Mutant = "NoFarewell"
	RemovedAtOnce      Mutant = "RemovedAtOnce"    // a voter is demoted and removed in a single change
	VotesTellNothing   Mutant = "VotesTellNothing" // candidates and voters do not report their commit index
	ToTheSilent        Mutant = "ToTheSilent"      // leadership is transferred to an unresponsive node
	ToTheRestarted     Mutant = "ToTheRestarted"   // leadership is transferred to a node that may not campaign yet
	NoPatience         Mutant = "NoPatience"       // timeouts do not grow with the size of the data
	GuessPassedOn      Mutant = "GuessPassedOn"    // nodes outside the core exchange and follow guesses about its leader
	RemovedTrusted     Mutant = "RemovedTrusted"   // a node relies on its own core replica although that replica's leader says it no longer leads
	RemovedWaits       Mutant = "RemovedWaits"     // a node waits forever for its core replica to have a leader again
	SilentUncalled     Mutant = "SilentUncalled"   // the core's leader sends the registry only to nodes that report to it
	FormerMapKept      Mutant = "FormerMapKept"    // a node that has left the core keeps using its old partition map

	// Upgrades.
	RaiseUnmarked       Mutant = "RaiseUnmarked"       // the cluster version rises while older binaries can still open a store
	HoldIgnored         Mutant = "HoldIgnored"         // a node with --cluster-version-max offers the newest version
	HoldOutranksMark    Mutant = "HoldOutranksMark"    // a node whose store is marked still holds the version back
	RollbackDespiteMark Mutant = "RollbackDespiteMark" // the status promises a rollback although a store is marked
	SilentStoreUnmarked Mutant = "SilentStoreUnmarked" // the store of a node that has not reported counts as unmarked
	MarkingUnreported   Mutant = "MarkingUnreported"   // a node reports its store as unmarked while it writes the first mark

	// Several event loops per node (docs/design/liveness.md#several-event-loops).
	AckOfOtherLoop    Mutant = "AckOfOtherLoop"    // a lease relies on a peer's event loop 0 even for followers that another loop owns
	StalledLeads      Mutant = "StalledLeads"      // loop 0 keeps leading, without leases, while another loop stalls
	RenewWhileStalled Mutant = "RenewWhileStalled" // a node renews its leases while one of its event loops stalls
	ReleaseByOneLoop  Mutant = "ReleaseByOneLoop"  // log segments are deleted while another loop needs them
)

// GatherBlind moves leaders to the oracle's node whether or not that node has spare capacity.
const GatherBlind Mutant = "GatherBlind"

// CountsIgnoreWork evens out replicas and leaders by number, even if that undoes a move for load.
const CountsIgnoreWork Mutant = "CountsIgnoreWork"

// RefuserFilled moves work to a saturated node that refuses requests, because its level is low.
const RefuserFilled Mutant = "RefuserFilled"

// CoreInOneZone makes the core choose its number of voters from the number of nodes alone,
// ignoring their failure domains.
const CoreInOneZone Mutant = "CoreInOneZone"

// PairKeepsOneCopy leaves the partitions of two nodes with one voter.
const PairKeepsOneCopy Mutant = "PairKeepsOneCopy"

// NewcomerVotesEarly gives a second node its votes before it has every partition.
const NewcomerVotesEarly Mutant = "NewcomerVotesEarly"

// LearnerVotes gives an etcd learner votes before it is promoted.
const LearnerVotes Mutant = "LearnerVotes"

// PromotedEarly reports a promotion before the partitions have their voters.
const PromotedEarly Mutant = "PromotedEarly"

// RemovedEarly reports the removal of a member that still has replicas.
const RemovedEarly Mutant = "RemovedEarly"

// RemovalOnOldReports removes a member without waiting for new reports from the other members.
const RemovalOnOldReports Mutant = "RemovalOnOldReports"

// TwinsHeard accepts messages from two clones of a node alternately, and treats them as one node
// that has the data of both.
const TwinsHeard Mutant = "TwinsHeard"

// Mutants of bounded queues.
const (
	QueueUnbounded Mutant = "QueueUnbounded"
	ReadLeak       Mutant = "ReadLeak"
)

// Mutants of splits (rules X).
const (
	SplitServesOn  Mutant = "SplitServesOn"  // the old leader serves reads of the upper half until it applies the split entry
	SplitLateDraw  Mutant = "SplitLateDraw"  // the old leader serves reads that awaited a timestamp when the split was proposed
	SplitNoDrain   Mutant = "SplitNoDrain"   // the split entry is proposed regardless of latches and locks
	SplitAskOld    Mutant = "SplitAskOld"    // a partition reports an abort for a commit whose anchor key was split off
	NextKeyspace   Mutant = "NextKeyspace"   // a reverse scan that lacks its last partition looks up the next keyspace
	SplitTwice     Mutant = "SplitTwice"     // after a split, a client retries with a new ID although an attempt's response was lost
	SplitLockStays Mutant = "SplitLockStays" // an outcome query does not follow the anchor key to its new partition
	SplitWideCopy  Mutant = "SplitWideCopy"  // a replica snapshot is accepted although its span does not match the replica's after a split
	SplitKeepsRows Mutant = "SplitKeepsRows" // a replica snapshot keeps the old replica's rows outside its span
	SplitForgotten Mutant = "SplitForgotten" // the core deletes replicas as orphans although their ID is reserved for a split
	SplitReborn    Mutant = "SplitReborn"    // a replica created by a split restarts empty although it may already have voted
	SplitStillborn Mutant = "SplitStillborn" // a replica whose creation by a split was interrupted by a crash counts as damaged
)

// Mutants of the timeouts between regions (rules L120 and L121).
const (
	DistanceIgnored   Mutant = "DistanceIgnored"   // the timeouts of elections do not allow for the round trip
	NoGivingWay       Mutant = "NoGivingWay"       // two voters whose pre-vote requests have crossed both campaign
	TransferHurried   Mutant = "TransferHurried"   // Raft's election timeout, which ends a transfer, does not allow for the round trip
	ValidationHurried Mutant = "ValidationHurried" // a commit takes locks because a distant partition validates its reads too late
)

// Mutants of dropping keyspaces (rules Q1 to Q7).
const (
	SealVolatile     Mutant = "SealVolatile"     // a new leader does not know that its partition is sealed
	FollowerUnsealed Mutant = "FollowerUnsealed" // a follower serves reads of a sealed partition
	DropUnawaited    Mutant = "DropUnawaited"    // a drop is acknowledged before its partitions are sealed
	DrainedEarly     Mutant = "DrainedEarly"     // a sealed partition counts as drained while a record remains
	SealingIsGone    Mutant = "SealingIsGone"    // a keyspace counts as deleted while its partitions are still draining
	GoneAwaited      Mutant = "GoneAwaited"      // a transaction record keeps waiting for a deleted participant
	LostUnsaved      Mutant = "LostUnsaved"      // a lock whose outcome is lost is removed without saving its value
	StagingLost      Mutant = "StagingLost"      // recovery aborts a parallel commit whose participant was force-dropped (rule Q7)
)

// Mutants of the guards against careless drops, and of repeated drops (rules Q11, Q12 and 53).
const (
	SuccessorOpen       Mutant = "SuccessorOpen"       // the successor of a keyspace with etcd's authentication has none
	TokenKeyReused      Mutant = "TokenKeyReused"      // successors share the key that signs etcd's tokens
	InternalUnprotected Mutant = "InternalUnprotected" // an internal keyspace is dropped like any other
	UnfinishedKept      Mutant = "UnfinishedKept"      // a replica whose creation a crash interrupted outlives its keyspace (rule 53)
)

// Mutants of the estimates that stand in for passes (rule S24).
const (
	OverwritesGrow Mutant = "OverwritesGrow" // every sample adds to the size, not only those of new keys
	DriftIgnored   Mutant = "DriftIgnored"   // an estimate stays in use although the live samples contradict it
	PassPostponed  Mutant = "PassPostponed"  // a pass waits for as long as writes continue
)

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

// These bugs break thrifty replication (L136, L137).
const (
	MergedAcrossGap Mutant = "MergedAcrossGap" // a deferred append is merged with one that does not continue it
	SuccessorSpared Mutant = "SuccessorSpared" // the voters that would campaign first get their entries late
	StallsRelied    Mutant = "StallsRelied"    // a leader relies on a follower again soon after each stall
)

// Planted bugs of the identity of nodes and directories (docs/design/identity.md).
const (
	DisplacedEvicted     Mutant = "DisplacedEvicted"     // a displaced node loses its ID while partitions list it
	DisplacedStays       Mutant = "DisplacedStays"       // a displaced node that has returned still does not count
	WitnessVolatile      Mutant = "WitnessVolatile"      // a restart forgets the progress of the peers' logs
	OutdatedVotes        Mutant = "OutdatedVotes"        // the replicas of a rolled-back directory keep running
	BranchesMixed        Mutant = "BranchesMixed"        // the intact directory is judged by what its copy has written
	ContradictionIgnored Mutant = "ContradictionIgnored" // a replica follows a leader that lacks a committed entry
	CopyStopsWitness     Mutant = "CopyStopsWitness"     // one copy that has served stops every witness
	DisputedCopyRuns     Mutant = "DisputedCopyRuns"     // a served copy runs until a majority refuses it
)

// Planted bugs of the start of a node (package internal/lifecycle).
const (
	AcceptedListDropped  Mutant = "AcceptedListDropped"  // a step overwrites a list of founders that was accepted meanwhile
	OwnListAccepted      Mutant = "OwnListAccepted"      // a restored node 1 accepts its own list if that has all members
	RefuserBelieved      Mutant = "RefuserBelieved"      // a node yields to the refusal of a copy that has grown
	GrownCopyMute        Mutant = "GrownCopyMute"        // a copy that has grown states no history to the intact nodes
	NamesakesCount       Mutant = "NamesakesCount"       // a served copy's memories of third nodes count against them
	NamesakeLinked       Mutant = "NamesakeLinked"       // a link opens to a node that has an intact node's ID from a copy
	SharedNameFounds     Mutant = "SharedNameFounds"     // the nodes that respond at one name found a cluster
	OwnEchoFounds        Mutant = "OwnEchoFounds"        // a node that reaches only itself at a name founds a cluster alone
	WantedClusterIgnored Mutant = "WantedClusterIgnored" // empty nodes found a cluster despite --cluster-id
	LoneCopyUncalled     Mutant = "LoneCopyUncalled"     // only the periodic survey calls the address of a lost node
	ClonesCountOnce      Mutant = "ClonesCountOnce"      // two clones of an empty store are listed as one founder
	TakenFounderAwaited  Mutant = "TakenFounderAwaited"  // a restored node 1 waits for a founder that another list has taken
	TieStallsRestore     Mutant = "TieStallsRestore"     // a restored node accepts no list while two clusters have one founder each
	OwnAddressHidesJoin  Mutant = "OwnAddressHidesJoin"  // a single node that lists itself and a foreign node starts
	FirstAddressUnknown  Mutant = "FirstAddressUnknown"  // a node that has saved no registry yet does not notice that it has moved
	MuteRefuserBelieved  Mutant = "MuteRefuserBelieved"  // a node obeys the refusal of a copy that is exiting
	AnyPeerRecovered     Mutant = "AnyPeerRecovered"     // the copy from before a recovery counts as the recovered cluster
	LostByPlanOnly       Mutant = "LostByPlanOnly"       // a lost node starts beside survivors that do not state its cluster
	LoneCopyUnrelated    Mutant = "LoneCopyUnrelated"    // a lone copy starts beside survivors that joined after it was made
)

// HealthyEarly lets a new member be healthy before it has its replicas and votes.
const HealthyEarly Mutant = "HealthyEarly"

// EmptyReplicaAnswers serves local reads from a replica that has not received its first snapshot.
const EmptyReplicaAnswers Mutant = "EmptyReplicaAnswers"

// FourthMemberEmpty keeps three voters in a cluster of four etcd members.
const FourthMemberEmpty Mutant = "FourthMemberEmpty"

// Planted bugs of merges (docs/design/merges.md).
const (
	MergeMajority   Mutant = "MergeMajority"   // a merge commits once a majority of the replicas is frozen
	MergeUnflushed  Mutant = "MergeUnflushed"  // a replica confirms a freeze that a crash can undo
	MergeThawTimer  Mutant = "MergeThawTimer"  // a frozen leader thaws after a timeout of its own
	MergeVolatile   Mutant = "MergeVolatile"   // a freeze does not bind later leaders
	MergeClosesOn   Mutant = "MergeClosesOn"   // a frozen leader keeps publishing closed timestamps
	MergeLowHorizon Mutant = "MergeLowHorizon" // the merged partition takes the lower GC threshold and outcome horizon
	MergeOrphans    Mutant = "MergeOrphans"    // replicas that are due to be converted are deleted as orphans
	MergeAwaited    Mutant = "MergeAwaited"    // transactions wait for a partition that was merged
)

// Mutants of the placement of leaders across regions (Z16 to Z19).
const (
	DistantLeads        Mutant = "DistantLeads"        // a partition's leader stays on a node that is far from a majority
	DistantCoreStays    Mutant = "DistantCoreStays"    // the core's leader stays there
	CountsIgnoreRegions Mutant = "CountsIgnoreRegions" // balancing moves leaders to a distant or less preferred voter
	ReturnsAtOnce       Mutant = "ReturnsAtOnce"       // an administrator's move to a distant node is undone within its minute
	SuccessorDistant    Mutant = "SuccessorDistant"    // a node that shuts down hands over to any region
	ClientsIgnored      Mutant = "ClientsIgnored"      // no leader is on a distant node, although its clients would wait less there
	PreferenceIgnored   Mutant = "PreferenceIgnored"   // leaders do not return to the preferred region
	ReturnsEagerly      Mutant = "ReturnsEagerly"      // a leader's moves between regions do not back off
	ShortOutagesUnseen  Mutant = "ShortOutagesUnseen"  // a node counts as steady through a quick restart or a short cut
	CountsCrossEagerly  Mutant = "CountsCrossEagerly"  // moves that even out counts ignore that backoff
	KeptLeaderMoves     Mutant = "KeptLeaderMoves"     // balancing undoes etcd's MoveLeader
)

// Mutants that restore bugs which the simulator found, but which few of its seeds reach.
const (
	ForgottenTwice     Mutant = "ForgottenTwice"     // the log forgets a group once for each destroyed replica
	CheckIDShared      Mutant = "CheckIDShared"      // the consistency checks of different nodes have the same IDs
	SumNeedsLeader     Mutant = "SumNeedsLeader"     // a follower that knows no leader drops its checksum
	DrawsOutliveTerm   Mutant = "DrawsOutliveTerm"   // timestamp requests stay queued after their leadership ends
	TimeRequestsPileUp Mutant = "TimeRequestsPileUp" // each new leadership queues another request for the current time
	ExciseUnchecked    Mutant = "ExciseUnchecked"    // a snapshot is ingested beside an unreadable block
	ResolvedAgain      Mutant = "ResolvedAgain"      // a second resolve overwrites the version of the first
	SpareCountedTwice  Mutant = "SpareCountedTwice"  // a segment and the spare that it became count as two spares
	LocalMapProvesDrop Mutant = "LocalMapProvesDrop" // a keyspace counts as dropped if one node's copy of the core lacks it
)

// DependenciesKeepThree leaves the internal keyspaces at three replicas when a keyspace has five.
const DependenciesKeepThree Mutant = "DependenciesKeepThree"

// ShrinkOnOldReports removes surplus voters without first hearing from the voters that remain.
const ShrinkOnOldReports Mutant = "ShrinkOnOldReports"

// Mutants of the routes between nodes (docs/design/routes.md).
const (
	NoRerouting      Mutant = "NoRerouting"      // a node never leaves a direct route, and no leader moves because of its links
	NoReturnToDirect Mutant = "NoReturnToDirect" // a route keeps its relay for as long as that works
	NoProbation      Mutant = "NoProbation"      // a route becomes direct at the first pulse of its probe
	ProbationFixed   Mutant = "ProbationFixed"   // the probation does not grow when a direct link fails again
	ProbationDoubles Mutant = "ProbationDoubles" // the probation grows too slowly for a link that fails briefly
	OfferUnheard     Mutant = "OfferUnheard"     // a relay offers a node from which it has no recent pulse
	CrowdedKept      Mutant = "CrowdedKept"      // a relay that refuses all further tunnels keeps its route
	RelayNotShunned  Mutant = "RelayNotShunned"  // a relay that has failed is asked again at once
	RelayKept        Mutant = "RelayKept"        // a route keeps a relay whose tunnel cannot be opened
	QueriesToAll     Mutant = "QueriesToAll"     // each round of queries goes to all nodes
	QueriesStayEager Mutant = "QueriesStayEager" // a node that stays silent is asked for at every tick
)

// Mutants of the status of relays (L133).
const (
	RelayUncounted       Mutant = "RelayUncounted"       // the status claims to survive the loss of a sole relay
	EarlyFindingsDropped Mutant = "EarlyFindingsDropped" // a new leader drops findings that arrive before it serves
)

// Mutants of the rules for other faults that last (L115 to L119, L122, Z14, Z15 and Z20).
const (
	ReleasePostponed   Mutant = "ReleasePostponed"   // a former leader releases its followers only when its campaign is due
	LearnersKept       Mutant = "LearnersKept"       // a former leader releases only the voters of its own configuration (L82)
	MissingWithoutCore Mutant = "MissingWithoutCore" // a replica counts as lost although the order to create it cannot arrive
	UnfitAwaited       Mutant = "UnfitAwaited"       // a membership change waits for a node that cannot store the new replica
	CutOffLeads        Mutant = "CutOffLeads"        // a leader stays although another voter is better connected
	ToTheCutOff        Mutant = "ToTheCutOff"        // a leader transfers to a voter that is less well connected
	FlappingLeads      Mutant = "FlappingLeads"      // a node that keeps losing its peers is given leaderships
	RestEndsAnyway     Mutant = "RestEndsAnyway"     // a node's rest ends although one of its links keeps failing
	FlappingCounts     Mutant = "FlappingCounts"     // a peer that keeps failing counts as steady as soon as any other
	FlappingHides      Mutant = "FlappingHides"      // a peer that flaps for all nodes makes up for one that a leader has lost
	FailedTargetKept   Mutant = "FailedTargetKept"   // a repair keeps trying the node on which it has failed
	FlappingFilled     Mutant = "FlappingFilled"     // replicas move to a node whose links keep failing
	HungKeepsReplicas  Mutant = "HungKeepsReplicas"  // the replicas on a disk that hangs are never replaced
)

// Mutants of the rules for lost packets (L134 and L135).
const (
	BurstIsLoss        Mutant = "BurstIsLoss"        // one second with many lost packets makes a link lossy
	IncomingLossUnseen Mutant = "IncomingLossUnseen" // a node ignores the losses that its peers report
	LossyLeads         Mutant = "LossyLeads"         // a leader stays on a node whose links lose packets
	LossyFlees         Mutant = "LossyFlees"         // it yields even if the other voters have no sound quorum
	LossyCampaigns     Mutant = "LossyCampaigns"     // such a node campaigns like any other
	ToTheLossy         Mutant = "ToTheLossy"         // a leader transfers to such a node
)
