package invariant

// Mutant identifies a planted bug, which disables one design rule. The rules in docs/design cite
// these names, so an undetected mutant points to an untested rule. The comment on a mutant
// describes the faulty behavior.
type Mutant string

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

	// Several event loops per node (docs/adr/0008).
	AckOfOtherLoop    Mutant = "AckOfOtherLoop"    // a lease relies on a peer's event loop 0 even for followers that another loop owns
	StalledLeads      Mutant = "StalledLeads"      // loop 0 keeps leading, without leases, while another loop stalls
	RenewWhileStalled Mutant = "RenewWhileStalled" // a node renews its leases while one of its event loops stalls
	ReleaseByOneLoop  Mutant = "ReleaseByOneLoop"  // log segments are deleted while another loop needs them
)

// Mutants of single-partition transactions (rules A to D, I).
const (
	NoTerm           Mutant = "NoTerm"
	SelfRestart      Mutant = "SelfRestart"
	EvalSurvives     Mutant = "EvalSurvives"
	ServeEarly       Mutant = "ServeEarly"
	DrawRide         Mutant = "DrawRide"
	DrawFirst        Mutant = "DrawFirst"
	ReadNoAwait      Mutant = "ReadNoAwait"
	UndecidedNoWait  Mutant = "UndecidedNoWait"
	NoSeen           Mutant = "NoSeen"
	NoHorizon        Mutant = "NoHorizon"
	LatchToPropose   Mutant = "LatchToPropose"
	PipeNoValidate   Mutant = "PipeNoValidate"
	PipeEarly        Mutant = "PipeEarly"
	ReplyEarly       Mutant = "ReplyEarly" // a client gets its response before a majority has logged the commit
	AwaitBeforeDraw  Mutant = "AwaitBeforeDraw"
	StrongNoAwait    Mutant = "StrongNoAwait"
	SnapBeforeAwait  Mutant = "SnapBeforeAwait"
	NoGCRead         Mutant = "NoGCRead"
	NoGCCommit       Mutant = "NoGCCommit"
	OutcomeNoMark    Mutant = "OutcomeNoMark"
	OutcomeForgotten Mutant = "OutcomeForgotten"
	WindowForgets    Mutant = "WindowForgets"
	WindowWaits      Mutant = "WindowWaits"
	HeardInvented    Mutant = "HeardInvented" // a node reports a timestamp that the oracle never allocated
	HeardUnproven    Mutant = "HeardUnproven" // a read's timestamp is not verified to be in the past (rule D1)
	DrawSeqRestarts  Mutant = "DrawSeqRestarts"
)

// Mutants of two-phase commit (rules D to H).
const (
	StrongNoAwaitCoord Mutant = "StrongNoAwaitCoord"
	DrawFirst2         Mutant = "DrawFirst2"
	NoWound            Mutant = "NoWound"
	AnchorLatch        Mutant = "AnchorLatch"
	Unilateral         Mutant = "Unilateral"
	ResolveAny         Mutant = "ResolveAny"
	WoundProposed      Mutant = "WoundProposed"
	LockIsAnswer       Mutant = "LockIsAnswer"
	NoRecAborted       Mutant = "NoRecAborted"
	UndecidedCache     Mutant = "UndecidedCache"
	AckEarly           Mutant = "AckEarly"
	DupAck             Mutant = "DupAck"
	SharedVolatile     Mutant = "SharedVolatile"
	NoShared           Mutant = "NoShared"
	ConfirmEarly       Mutant = "ConfirmEarly"
	ConfirmUnproved    Mutant = "ConfirmUnproved" // a participant confirms a Resolve without proving leadership (rule H7)
	AbortOnDepose      Mutant = "AbortOnDepose"
	GhostNoTerm        Mutant = "GhostNoTerm"
	ResolveBelowGC     Mutant = "ResolveBelowGC"
	GCApplied          Mutant = "GCApplied"
	FirstUnproven      Mutant = "FirstUnproven"  // resolving locks skips the check for existing versions without proof (rule F3)
	StageOver          Mutant = "StageOver"      // a late duplicate of a resolved transaction is staged (rule P2)
	LockUnapplied      Mutant = "LockUnapplied"  // a read does not wait for a lock that it must see to be applied (docs/adr/0025)
	HandOnUnqueued     Mutant = "HandOnUnqueued" // locks are handed on while their resolution is still deferred (rule F8)
	HandOnUnread       Mutant = "HandOnUnread"   // reads overlook the locks that were handed on (rule F8)
	HandOnLate         Mutant = "HandOnLate"     // the locks of a late duplicate are handed on as the newest versions (rule F8)
	HandOnStaged       Mutant = "HandOnStaged"   // a parallel commit hands on its locks while it can still abort (rule F8)
	BoundSkipped       Mutant = "BoundSkipped"   // the upper bound of a condition is not checked (rule C3)
	AheadAcked         Mutant = "AheadAcked"     // a Prepare is acknowledged while its locks are being removed (rule H10)
)

// Mutants of parallel commit (rules P).
const (
	PCNoTerm       Mutant = "PCNoTerm"
	PCClosedNoHold Mutant = "PCClosedNoHold"
	PCAckEarly     Mutant = "PCAckEarly"
	PCReplyEarly   Mutant = "PCReplyEarly"
	PCResolveEarly Mutant = "PCResolveEarly"
	PCTellEarly    Mutant = "PCTellEarly"
	PCNoPrevent    Mutant = "PCNoPrevent"
	PCWound        Mutant = "PCWound"
	PCPresume      Mutant = "PCPresume"
	PCIgnoreStage  Mutant = "PCIgnoreStage"
	PCIgnoreMem    Mutant = "PCIgnoreMem"
	PCTimeout      Mutant = "PCTimeout" // harmless: a coordinator that lacks acknowledgments aborts through the log
)

// Mutants of closed timestamps and follower reads (rules G).
const (
	ClosedNoWait        Mutant = "ClosedNoWait"
	ClosedAppliedIdx    Mutant = "ClosedAppliedIdx"
	ClosedGhost         Mutant = "ClosedGhost"
	ClosedKeepsIndex    Mutant = "ClosedKeepsIndex" // a follower pairs an old log index with a new closed timestamp (rule G5)
	FollowerIgnoresLock Mutant = "FollowerIgnoresLock"
	NoRecAbortedF       Mutant = "NoRecAbortedF"
)

// These bugs let a read exceed its bound on staleness (rule T13).
const (
	ArrivalIsPresent  Mutant = "ArrivalIsPresent"  // a client takes a timestamp for the time of its arrival
	AgeUnreported     Mutant = "AgeUnreported"     // a node reports its last timestamp as new
	UnknownAgeTrusted Mutant = "UnknownAgeTrusted" // a client ignores its wall clock if no age is known
)

// VerdictQuoted makes the error for an unknown outcome repeat a node's claim that the last attempt had
// no effect.
const VerdictQuoted Mutant = "VerdictQuoted"

// HoldForgotten makes a new leader of the core allow garbage collection before open snapshots have
// renewed their GC holds (docs/adr/0015).
const HoldForgotten Mutant = "HoldForgotten"

// GatherBlind moves leaders to the oracle's node whether or not that node has spare capacity.
const GatherBlind Mutant = "GatherBlind"

// CountsIgnoreWork evens out replicas and leaders by number, even if that undoes a move for load.
const CountsIgnoreWork Mutant = "CountsIgnoreWork"

// CoreInOneZone makes the core choose its number of voters from the number of nodes alone,
// ignoring their failure domains.
const CoreInOneZone Mutant = "CoreInOneZone"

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

// OvertakesOwnPartition lets a small log write or apply overtake an earlier, large one of the same
// partition.
const OvertakesOwnPartition Mutant = "OvertakesOwnPartition"

// StagedMoved keeps a large log record that was written ahead into the next segment's file,
// although the log has moved to another segment since.
const StagedMoved Mutant = "StagedMoved"

// Mutants of storage.
const (
	NoSyncBeforeAnswer  Mutant = "NoSyncBeforeAnswer"
	AnswersOutOfOrder   Mutant = "AnswersOutOfOrder"
	TornMiddleCut       Mutant = "TornMiddleCut"
	ShortLogAccepted    Mutant = "ShortLogAccepted" // a log that lacks its newest segments is accepted as a shorter log
	ClosingTrusted      Mutant = "ClosingTrusted"   // the log end recorded at a clean shutdown is trusted despite later writes
	LostLogIgnored      Mutant = "LostLogIgnored"   // a replica continues although it has lost entries that it acknowledged
	LongestWaits        Mutant = "LongestWaits"     // a replica lets replicas with shorter logs campaign first
	VanishedIgnored     Mutant = "VanishedIgnored"  // a node does not notice a missing replica, so it is never replaced
	RecycledAccepted    Mutant = "RecycledAccepted"
	PebbleAheadAccepted Mutant = "PebbleAheadAccepted"
	FaultyRejoins       Mutant = "FaultyRejoins"
	LogCutPastFlushed   Mutant = "LogCutPastFlushed"
	LogCutUnderCopy     Mutant = "LogCutUnderCopy"
	LogCutAtOnce        Mutant = "LogCutAtOnce" // replicas keep no log entries for briefly absent peers
	ApplyWithoutIndex   Mutant = "ApplyWithoutIndex"
	CommitAboveLog      Mutant = "CommitAboveLog"
	FullDropsApply      Mutant = "FullDropsApply"
	IngestErrorIgnored  Mutant = "IngestErrorIgnored"
	DamageServed        Mutant = "DamageServed"
	ReadErrorPasses     Mutant = "ReadErrorPasses"    // an unreadable sector is treated as an ordinary error
	PanicSpreads        Mutant = "PanicSpreads"       // an unreadable log entry stops the process instead of the replica
	AtHandEarly         Mutant = "AtHandEarly"        // a cached version is served to a snapshot that should not see it
	AtHandLate          Mutant = "AtHandLate"         // a snapshot caches a version that was overwritten after it was opened
	AtHandKept          Mutant = "AtHandKept"         // versions remain cached after their replica is removed
	AtHandUnder         Mutant = "AtHandUnder"        // a lock resolved late, below newer versions, is cached as the newest
	AtHandStale         Mutant = "AtHandStale"        // a version remains cached after it is overwritten
	AtHandIngest        Mutant = "AtHandIngest"       // a version remains cached after a replica snapshot is installed
	ShortRowsStay       Mutant = "ShortRowsStay"      // a stored lock or record survives a batch that overwrites and then deletes it
	LocksSurviveIngest  Mutant = "LocksSurviveIngest" // a replica snapshot without locks keeps locks written during its transfer
)

// Mutants of reads that request no timestamp (rules D11, D12).
const (
	NewestLate      Mutant = "NewestLate"      // the leader records its observed timestamp at the response, not at arrival
	NewestDeleted   Mutant = "NewestDeleted"   // tombstones do not limit a response's validity interval
	NewestCollected Mutant = "NewestCollected" // the GC threshold does not limit a response's validity interval
	NewestAnyway    Mutant = "NewestAnyway"    // the client combines responses whose validity intervals do not overlap
	NewestGoesOn    Mutant = "NewestGoesOn"    // a snapshot continues reading at the upper end of its first read's validity interval
	BoundIgnored    Mutant = "BoundIgnored"    // the timestamp requested with the first read does not bound the snapshot
	BoundPrefetched Mutant = "BoundPrefetched" // the node keeps a timestamp of one grant for a later client
	BoundObserved   Mutant = "BoundObserved"   // the node returns its observed timestamp instead of a fresh one
)

// Mutants of bounded queues.
const (
	QueueUnbounded Mutant = "QueueUnbounded"
	ReadLeak       Mutant = "ReadLeak"
)

// Mutants of revisioned keyspaces.
const (
	OverlayEarly          Mutant = "OverlayEarly"          // a proposed change is discarded while earlier engine reads still need it
	NothingUnlogged       Mutant = "NothingUnlogged"       // a transaction without changes reveals uncommitted state
	ReadUnapplied         Mutant = "ReadUnapplied"         // a range read does not wait for committed writes to be applied
	FollowersOverlooked   Mutant = "FollowersOverlooked"   // a linearizable read is older than a revision that a follower has already returned
	CountMissesDeletion   Mutant = "CountMissesDeletion"   // a repeated count includes keys that were deleted since the first one
	CountOutlivesUnlisted Mutant = "CountOutlivesUnlisted" // a range stays tracked after a revision that does not list its changes
	RevisionApart         Mutant = "RevisionApart"         // the newest revision is not written in the same batch as its changes
	CompactionEatsDelete  Mutant = "CompactionEatsDelete"  // compaction removes a deletion at exactly the compacted revision
	PreparedStale         Mutant = "PreparedStale"         // a prepared transaction keeps its rows although the engine has changed
	PreparedOvertaken     Mutant = "PreparedOvertaken"     // a prepared evaluation is used although its key has a newer change
	RingGap               Mutant = "RingGap"               // a change is missed between the engine's history and the in-memory history
	MarkAhead             Mutant = "MarkAhead"             // changes are reported as complete up to a revision that they omit
	OmittedSpanShort      Mutant = "OmittedSpanShort"      // the span of an omitted revision excludes its last key
	PieceSkipsKeys        Mutant = "PieceSkipsKeys"        // a page of changes that is cut short to fit previous values keeps its old resume key
	PreviousEarly         Mutant = "PreviousEarly"         // a change's previous value is read before it is applied
	RenewUnproven         Mutant = "RenewUnproven"         // a lease is renewed by a leader that may have been deposed
	PauseExpires          Mutant = "PauseExpires"          // time during which the leader was paused counts against leases
	LeaseKept             Mutant = "LeaseKept"             // a new leader does not restart leases with their full TTL
	OldLeaseDeletes       Mutant = "OldLeaseDeletes"       // a key is deleted with a lease that it is no longer attached to
	UnlistedOverlooked    Mutant = "UnlistedOverlooked"    // a transaction is evaluated on keys that an ended lease has deleted
	UnlistedStillRead     Mutant = "UnlistedStillRead"     // a read does not wait until the keys of an ended lease are deleted
	LargeUnapplied        Mutant = "LargeUnapplied"        // a large write is evaluated before the revisions ahead of it are applied
	LargeOverlooked       Mutant = "LargeOverlooked"       // requests do not wait for the changes of a large write
	LargeKeepsLeases      Mutant = "LargeKeepsLeases"      // the leader's leases keep keys that a large write has deleted
	ImportsMix            Mutant = "ImportsMix"            // an import in progress accepts pages from another import
	ImportForgotten       Mutant = "ImportForgotten"       // a new leader does not know that an import is in progress
	LatePageShown         Mutant = "LatePageShown"         // a late duplicate of an import page puts old versions into the version cache
	ListSkipsEntry        Mutant = "ListSkipsEntry"        // a change list leaves out all but the first key of a revision
	RevisedTwice          Mutant = "RevisedTwice"          // the client resends a write whose response was lost
	WriteRepeated         Mutant = "WriteRepeated"         // a node retries a write with a new ID without querying its receipt
	IDLeftOpen            Mutant = "IDLeftOpen"            // a leader responds "not executed" but executes the write when it arrives
	OlderTermExecuted     Mutant = "OlderTermExecuted"     // a leader executes a write that specifies an earlier term
	DeposedDenies         Mutant = "DeposedDenies"         // a leader responds "not executed" for a write that specifies a later term
	ReceiptUnlogged       Mutant = "ReceiptUnlogged"       // receipts are kept in memory only
	ReceiptUncommitted    Mutant = "ReceiptUncommitted"    // a query is served from an uncommitted receipt
	ReceiptOverwritten    Mutant = "ReceiptOverwritten"    // a late write replaces a newer write's receipt in its slot
	RebuiltAtNewest       Mutant = "RebuiltAtNewest"       // a response is rebuilt from the newest state
	CollectedAtOnce       Mutant = "CollectedAtOnce"       // a compaction removes the versions needed to rebuild a response
	PinsForgotten         Mutant = "PinsForgotten"         // a new leader does not keep the versions that stored receipts need
	DiscardedDenied       Mutant = "DiscardedDenied"       // a write whose receipt was deleted counts as not executed
)

// Mutants of automatic compaction.
const (
	CompactedYoung     Mutant = "CompactedYoung"     // a revision sample is used at half the required age
	CompactedWhileHeld Mutant = "CompactedWhileHeld" // a request to hold off automatic compaction is ignored
	HoldLostWithLeader Mutant = "HoldLostWithLeader" // a new leader does not honor its predecessor's compaction holds
)

// Mutants of key expiration.
const (
	ExpiredByGuess   Mutant = "ExpiredByGuess"   // a sweeper uses its local time estimate instead of the oracle's time
	RewrittenExpires Mutant = "RewrittenExpires" // a key is deleted although it was rewritten
	EntryWithoutKey  Mutant = "EntryWithoutKey"  // an index entry is deleted although deleting its key failed
	KeptUnseen       Mutant = "KeptUnseen"       // the next sweep starts after entries that this one failed to process
	NoLookBack       Mutant = "NoLookBack"       // the next sweep starts exactly where this one ended
	SweptByGuess     Mutant = "SweptByGuess"     // the next sweep starts at a local time estimate, which may be ahead of the oracle
	MovedUnseen      Mutant = "MovedUnseen"      // the next sweep starts after an entry that this one moved
	LeaseUnasked     Mutant = "LeaseUnasked"     // a key is deleted although its lease is still active
	MisfiledStays    Mutant = "MisfiledStays"    // a client does not correct expiry index entries that it wrote with a wrong due time
	MarkIgnored      Mutant = "MarkIgnored"      // a lookup trusts the locators of a shard whose mark has not passed the version
	MovedUnlocated   Mutant = "MovedUnlocated"   // an entry that moves within the expiry index loses its locator
	NewestPruned     Mutant = "NewestPruned"     // the expiry index entry of a key's current version is pruned
)

// Mutants of change feeds (rules W).
const (
	FeedAhead       Mutant = "FeedAhead"       // a response does not wait for in-flight writes
	MarkPastLock    Mutant = "MarkPastLock"    // a response does not wait for the outcome of locks
	FeedGap         Mutant = "FeedGap"         // the leader's in-memory list of recent writes is assumed to include all older writes
	FeedParts       Mutant = "FeedParts"       // a page ends in the middle of a transaction
	FeedMergedEarly Mutant = "FeedMergedEarly" // a client delivers merged changes without waiting for all partitions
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

// Mutants of users and permissions (rules U).
const (
	RevokeVolatile Mutant = "RevokeVolatile" // a revoked grant reappears after a restart
	PolicyStale    Mutant = "PolicyStale"    // the core's leader keeps distributing the policy from before a revocation
	PolicyGoesBack Mutant = "PolicyGoesBack" // a deposed leader replaces a newer policy

	EtcdActorUnchecked Mutant = "EtcdActorUnchecked" // the core trusts the node that authorized a change of etcd users
)
