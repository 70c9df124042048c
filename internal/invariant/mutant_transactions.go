package invariant

// This file declares the mutants of transactions, reads, revisioned keyspaces and clients.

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
	PipeProvisional  Mutant = "PipeProvisional" // a commit ignores the writers that it has followed
	PipeStaleBase    Mutant = "PipeStaleBase"   // a commit builds on a followed version that has been replaced
	DrawReordered    Mutant = "DrawReordered"   // a later batch delivers timestamps below those of an earlier one
	ReplyEarly       Mutant = "ReplyEarly"      // a client gets its response before a majority has logged the commit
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
	LockUnapplied      Mutant = "LockUnapplied"  // a read does not await the apply of a lock it must see (rule D10)
	HandOnUnqueued     Mutant = "HandOnUnqueued" // locks are released early while their resolution is still deferred (rule F8)
	HandOnUnread       Mutant = "HandOnUnread"   // reads overlook the locks that were released early (rule F8)
	HandOnLate         Mutant = "HandOnLate"     // the locks of a late duplicate are released early as the newest versions (rule F8)
	HandOnStaged       Mutant = "HandOnStaged"   // a parallel commit releases its locks while it can still abort (rule F8)
	BoundSkipped       Mutant = "BoundSkipped"   // the upper bound of a condition is not checked (rule C3)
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
// renewed their GC holds (rule J4).
const HoldForgotten Mutant = "HoldForgotten"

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

// Mutants of key expiration (rules T21 to T34).
const (
	HiddenByTimestamp  Mutant = "HiddenByTimestamp"  // a read at a timestamp omits the versions whose TTLs have elapsed by then
	HiddenByObserved   Mutant = "HiddenByObserved"   // a read without a timestamp does so by the last observed one
	HiddenUnwritten    Mutant = "HiddenUnwritten"    // a leader reports a due key as absent, and does not delete it first
	DueIsAbsent        Mutant = "DueIsAbsent"        // a condition or an addition treats a due key as absent
	ExpiredDropped     Mutant = "ExpiredDropped"     // replicas drop the versions of an expired key, and write no tombstone
	TTLInTimestamps    Mutant = "TTLInTimestamps"    // a key is due once the node has observed a timestamp past its end
	ReadUnforced       Mutant = "ReadUnforced"       // a read by name returns a due key
	ConditionUnforced  Mutant = "ConditionUnforced"  // a condition or an addition uses a due key
	OverdueCommitted   Mutant = "OverdueCommitted"   // a transaction commits although it has read an overdue key
	OverdueScanned     Mutant = "OverdueScanned"     // a scan of the present returns keys that are long overdue
	ExpiryIgnoresWrite Mutant = "ExpiryIgnoresWrite" // an expiry deletes the version that has replaced the due one
	AdditionEndsTTL    Mutant = "AdditionEndsTTL"    // an addition drops the key's lifetime
	FoldEndsTTL        Mutant = "FoldEndsTTL"        // an addition under an add lock drops the key's lifetime
	UnscheduledLost    Mutant = "UnscheduledLost"    // a leader forgets the keys that do not fit into its schedule
	LeasesUnlisted     Mutant = "LeasesUnlisted"     // a new leader does not look for the leases of its keys
	IndexUndrained     Mutant = "IndexUndrained"     // the conversion reads the old index while commits may still add entries
	AdoptsAnyVersion   Mutant = "AdoptsAnyVersion"   // an adoption gives the lifetime of a replaced version to the newest
	AdoptionRewrites   Mutant = "AdoptionRewrites"   // an adoption stores the value as a new version
)

// Mutants of the expiry index of cluster version 12.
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

// Mutants of users and permissions (rules U).
const (
	RevokeVolatile Mutant = "RevokeVolatile" // a revoked grant reappears after a restart
	PolicyStale    Mutant = "PolicyStale"    // the core's leader keeps distributing the policy from before a revocation
	PolicyGoesBack Mutant = "PolicyGoesBack" // a deposed leader replaces a newer policy

	EtcdActorUnchecked Mutant = "EtcdActorUnchecked" // the core trusts the node that authorized a change of etcd users
)

// Mutants of the gRPC and HTTP APIs.
const (
	ReleaseHidesLoss Mutant = "ReleaseHidesLoss" // releasing a lock or a leadership reports that it was still held
)

// Mutants of the Go client, which also serves the HTTP and gRPC APIs.
const (
	OpenScanUnchecked  Mutant = "OpenScanUnchecked"  // a scan that is open at the commit is not validated
	ScanKeepsBuffer    Mutant = "ScanKeepsBuffer"    // a scan takes its conflict range from the caller's buffer
	OutcomeByName      Mutant = "OutcomeByName"      // an outcome query goes to a new keyspace of the same name
	ReadBeforeKeyspace Mutant = "ReadBeforeKeyspace" // a new keyspace seems to be empty at the timestamps of its predecessor
	TwoExpiries        Mutant = "TwoExpiries"        // a second write with KeepTTL replaces the TTL of the first
)

// Mutants of the age order, claims and add locks (rules A7, F7 and F9 to F15).
const (
	YoungerPasses          Mutant = "YoungerPasses"          // a request passes an older waiter that it conflicts with
	TieUnbroken            Mutant = "TieUnbroken"            // of two attempts with equal ages, neither wounds the other
	TieQueuedByArrival     Mutant = "TieQueuedByArrival"     // attempts with equal ages wait in the order of their arrival
	ClaimNeverYields       Mutant = "ClaimNeverYields"       // an older request waits for a younger claim
	ClaimNotExtended       Mutant = "ClaimNotExtended"       // an extension leaves a claim's time unchanged
	SpansUnclaimed         Mutant = "SpansUnclaimed"         // a protected read does not claim its ranges
	AdditionsExclude       Mutant = "AdditionsExclude"       // additions take exclusive locks
	NewcomerBounds         Mutant = "NewcomerBounds"         // an add lock is granted if its own bounds hold
	FoldOnArrival          Mutant = "FoldOnArrival"          // add locks are folded in the order in which their outcomes arrive
	RestoredFloor          Mutant = "RestoredFloor"          // a new leader assumes that restored add locks commit above the timestamps that it knows
	FoldedAgain            Mutant = "FoldedAgain"            // a late duplicate of an add lock is folded
	ReadBeforeFold         Mutant = "ReadBeforeFold"         // a read does not wait for the fold of a committed add lock
	EarlierQueryShared     Mutant = "EarlierQueryShared"     // a read shares a query that was sent before its arrival
	FollowerIgnoresAddLock Mutant = "FollowerIgnoresAddLock" // a follower reads past add locks
	RecordSilent           Mutant = "RecordSilent"           // a duplicate commit is looked up only in the versions, which may not be folded yet
)

// Mutants of revision jumps, gaps and fencing (rules R28 to R34).
const (
	JumpFixed        Mutant = "JumpFixed"        // a restore skips at least a fixed number of revisions, so two restores can collide
	GapUnrecorded    Mutant = "GapUnrecorded"    // an import jumps without recording the gap
	GapForgotten     Mutant = "GapForgotten"     // a new leader does not load the gaps
	GapReadLocally   Mutant = "GapReadLocally"   // a serializable read is served at a revision in a gap
	GapReadInWrite   Mutant = "GapReadInWrite"   // a range read in a writing transaction is served at a revision in a gap
	GapWatched       Mutant = "GapWatched"       // a leader lets a client watch from a revision in a gap
	GapPassedByHub   Mutant = "GapPassedByHub"   // the etcd port advances waiting watchers across a gap
	RingAcrossGap    Mutant = "RingAcrossGap"    // the in-memory change history is kept across a jump
	TokensLeftBehind Mutant = "TokensLeftBehind" // a restore advances fencing tokens only if it restores their keyspace
	GapsNotSaved     Mutant = "GapsNotSaved"     // a backup omits the gaps
	FloorUnsent      Mutant = "FloorUnsent"      // a recreated keyspace reuses its predecessor's revisions
	FloorAhead       Mutant = "FloorAhead"       // a keyspace is recreated while timestamps are ahead of the clock
	OwnerUnchecked   Mutant = "OwnerUnchecked"   // a commit does not check that its lock is still held
)

// FollowerLocksCut makes a follower's scan take the locks up to its limit for all locks (rule G5).
// The simulator reaches that limit only if test/checkers/limits has shrunk it.
const FollowerLocksCut Mutant = "FollowerLocksCut"

// Mutants of commits that fail because of stored values (rules C8 to C10).
const (
	FailureBeforeReads Mutant = "FailureBeforeReads" // a partition reports a failed write although its own reads are outdated
	FirstFailureWins   Mutant = "FirstFailureWins"   // a partition reports the failure that it encounters first
	RefusalUnchecked   Mutant = "RefusalUnchecked"   // a failed write is reported without regard to the reads of other partitions
	RecheckSkipsSpans  Mutant = "RecheckSkipsSpans"  // a recheck validates keys, but not ranges
	RecheckSkipsWrites Mutant = "RecheckSkipsWrites" // a recheck does not look for failures that take precedence
	RecheckUnproven    Mutant = "RecheckUnproven"    // a participant acknowledges a recheck without proving that it leads
	RecheckOnce        Mutant = "RecheckOnce"        // a failure that a recheck finds is reported without another round
)

// Mutants of full queues (rules H10 to H13).
const (
	FinishingQueues   Mutant = "FinishingQueues"   // a partition that is full of new work refuses all requests
	FinishingUnranked Mutant = "FinishingUnranked" // all requests between partitions compete for the same slots
	SlotsUnshared     Mutant = "SlotsUnshared"     // all keyspaces compete for the same slots
	BeginsWithoutRoom Mutant = "BeginsWithoutRoom" // a commit begins although its Prepares would find no slots
	ResendTakesSlot   Mutant = "ResendTakesSlot"   // every resend of a request takes another slot
	RefusedKeepsLocks Mutant = "RefusedKeepsLocks" // a commit that finds no room keeps the locks that others wait for
)

// Mutants of cluster time (rules T).
const (
	ClockFromBound   Mutant = "ClockFromBound"   // after an outage, cluster time continues where it stopped
	OwnClockTrusted  Mutant = "OwnClockTrusted"  // the leader uses its own wall clock instead of the majority's
	ElectionIsOutage Mutant = "ElectionIsOutage" // a new leader restarts cluster time from the wall clocks
	JumpFollowed     Mutant = "JumpFollowed"     // cluster time follows a jump of the wall clocks immediately
	OutageBelieved   Mutant = "OutageBelieved"   // a start follows wall clocks that are far ahead immediately
	OldLeadEndsTTL   Mutant = "OldLeadEndsTTL"   // the lead of an old store's timestamps counts toward TTLs
	OutageIsStep     Mutant = "OutageIsStep"     // a long outage counts toward no TTL
	DoubtEndsTTL     Mutant = "DoubtEndsTTL"     // an outage also counts toward the TTLs that started after it
	DueKeysServed    Mutant = "DueKeysServed"    // keys that the wall clocks show as due are served while the time is in doubt
	StepEndsTTL      Mutant = "StepEndsTTL"      // a step of cluster time counts toward TTLs
	StepEndsHolds    Mutant = "StepEndsHolds"    // a step of cluster time expires GC holds
	DoubtUnrecorded  Mutant = "DoubtUnrecorded"  // periods in which cluster time was unverified are not recorded (rule T7)
	LeadAccumulates  Mutant = "LeadAccumulates"  // a new leader uses the stored timestamp bound as its clock
	WindowInherited  Mutant = "WindowInherited"  // a new leader issues timestamps at once, however far the stored bound is ahead of its clock
)

// Mutants of validation without locks (rules K3 to K7).
const (
	ValidationNoAwait      Mutant = "ValidationNoAwait"      // a validation does not wait for in-flight writes
	ValidationIgnoresLocks Mutant = "ValidationIgnoresLocks" // a validation ignores the locks of committed transactions
	ValidationNoLease      Mutant = "ValidationNoLease"      // a leader confirms reads without its lease
	ValidationAwaitsLater  Mutant = "ValidationAwaitsLater"  // a validation also waits for writes above its timestamp
	HandOnValidating       Mutant = "HandOnValidating"       // a commit releases its locks before it is validated
	ClosedWhileValidating  Mutant = "ClosedWhileValidating"  // the closed timestamp passes a commit that is validating
	ValidationUnbounded    Mutant = "ValidationUnbounded"    // a commit waits for a validation as long as for any call
)

// Mutants of claims that read pending versions (rules F9, F17 and F18).
const (
	ClaimUndated    Mutant = "ClaimUndated"    // a claim reads at a timestamp from before its arrival
	PendingUnmarked Mutant = "PendingUnmarked" // a response does not say that it has pending versions
	PendingAnyTerm  Mutant = "PendingAnyTerm"  // a commit that has read pending versions is sent to a later leader
	PendingReadOn   Mutant = "PendingReadOn"   // an attempt reads further keys before its pending versions are committed
	PendingReturned Mutant = "PendingReturned" // Update returns a result that rests on pending versions
)

// Mutants of appends (rules W6 to W11).
const (
	AppendOutcomeLost Mutant = "AppendOutcomeLost" // a commit whose anchor is an append stores no outcome
	AppendOutcomeFed  Mutant = "AppendOutcomeFed"  // a feed delivers the tombstones of an outcome key
	AppendUnawaited   Mutant = "AppendUnawaited"   // a read that ends among appended keys ignores their tail
	AppendLockSkipped Mutant = "AppendLockSkipped" // a read does not wait for the resolution of a committed append
	AppendFollowed    Mutant = "AppendFollowed"    // a follower ignores the locks in a tail
	AppendOvertaken   Mutant = "AppendOvertaken"   // a writer of an appended key does not wait for the append
	AppendUnlatched   Mutant = "AppendUnlatched"   // a commit does not guard the tail of the future keys that it has read
	AppendOverwritten Mutant = "AppendOverwritten" // a writer of a future key passes a pending append that may create it
	AppendDivided     Mutant = "AppendDivided"     // a leader accepts an append whose key may lie in another partition
)

// CheckIgnoresPending evaluates a check on the applied version of its key (rule C11).
const CheckIgnoresPending Mutant = "CheckIgnoresPending"
