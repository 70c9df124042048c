package invariant

// Mutant names one planted bug: a rule of the design switched off. The names are those
// of the rules, so that a mutant that is missed points at the rule that is not tested.
type Mutant string

// The mutants of liveness and leases.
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
	CheckBefore        Mutant = "CheckBefore" // harmless, see rule 17: listed to show that it is
	NoCheckQuorum      Mutant = "NoCheckQuorum"
	NoWakeOnEpoch      Mutant = "NoWakeOnEpoch"
	NoIncRelease       Mutant = "NoIncRelease"
	HeldDropped        Mutant = "HeldDropped"   // of L23 and L82: a leader that has lost its vote tells nobody
	TransferBlind      Mutant = "TransferBlind" // a leader hands over to whoever is named, however much of the log that one lacks
	NoFarewell         Mutant = "NoFarewell"
	RemovedAtOnce      Mutant = "RemovedAtOnce"    // a voter loses its vote and its place in one change
	VotesTellNothing   Mutant = "VotesTellNothing" // who campaigns and votes does not say what is committed
	ToTheSilent        Mutant = "ToTheSilent"      // a leader hands over to a node that does not answer
	ToTheRestarted     Mutant = "ToTheRestarted"   // a leader hands over to a node that may not campaign yet
	NoPatience         Mutant = "NoPatience"       // what is large may take no longer than what is small
	GuessPassedOn      Mutant = "GuessPassedOn"    // nodes outside the core tell each other their guesses, and search on from there
	RemovedTrusted     Mutant = "RemovedTrusted"   // a node goes by its replica of the core though that one's leader says that it leads no more
	RemovedWaits       Mutant = "RemovedWaits"     // a node waits for ever until its replica of the core has a leader again
	SilentUncalled     Mutant = "SilentUncalled"   // the core's leader sends the registry only to nodes that report
	FormerMapKept      Mutant = "FormerMapKept"    // a node that has left the core goes by the map that it had then

	// of upgrades
	RaiseUnmarked Mutant = "RaiseUnmarked" // the cluster's version rises while older programs can still open a store

	// of docs/adr/0008: several loops a node
	AckOfOtherLoop    Mutant = "AckOfOtherLoop"    // a lease counts loop 0's promise for the followers of every loop
	StalledLeads      Mutant = "StalledLeads"      // loop 0 keeps its leaderships, without leases, while another loop stands still
	RenewWhileStalled Mutant = "RenewWhileStalled" // a node asks for support while one of its loops stands still
	ReleaseByOneLoop  Mutant = "ReleaseByOneLoop"  // log segments go that another loop needs
)

// The mutants of one-partition transactions (rules A to D, I).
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
	ReplyEarly       Mutant = "ReplyEarly"
	AwaitBeforeDraw  Mutant = "AwaitBeforeDraw"
	StrongNoAwait    Mutant = "StrongNoAwait"
	SnapBeforeAwait  Mutant = "SnapBeforeAwait"
	NoGCRead         Mutant = "NoGCRead"
	NoGCCommit       Mutant = "NoGCCommit"
	OutcomeNoMark    Mutant = "OutcomeNoMark"
	OutcomeForgotten Mutant = "OutcomeForgotten"
	WindowForgets    Mutant = "WindowForgets"
	WindowWaits      Mutant = "WindowWaits"
	HeardInvented    Mutant = "HeardInvented" // a node tells of a timestamp that nobody has drawn
	HeardUnproven    Mutant = "HeardUnproven" // of rule D1
	DrawSeqRestarts  Mutant = "DrawSeqRestarts"
)

// The mutants of two-phase commit (rules D to H).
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
	ConfirmUnproved    Mutant = "ConfirmUnproved" // of rule H7
	AbortOnDepose      Mutant = "AbortOnDepose"
	GhostNoTerm        Mutant = "GhostNoTerm"
	ResolveBelowGC     Mutant = "ResolveBelowGC"
	GCApplied          Mutant = "GCApplied"
	FirstUnproven      Mutant = "FirstUnproven" // of rule F3
	StageOver          Mutant = "StageOver"     // of docs/adr/0017
	LockUnapplied      Mutant = "LockUnapplied" // of docs/adr/0025: a read does not wait until the lock that it must see is applied
	AheadAcked         Mutant = "AheadAcked"    // of rule H10: a lock that is on its way out is acknowledged
)

// The mutants of parallel commit (rules P).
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
	PCTimeout      Mutant = "PCTimeout" // safe: a live coordinator that has not counted all gives up through the log
)

// The mutants of closed timestamps and reads at followers (rules G).
const (
	ClosedNoWait        Mutant = "ClosedNoWait"
	ClosedAppliedIdx    Mutant = "ClosedAppliedIdx"
	ClosedGhost         Mutant = "ClosedGhost"
	ClosedKeepsIndex    Mutant = "ClosedKeepsIndex" // of rule G5
	FollowerIgnoresLock Mutant = "FollowerIgnoresLock"
	NoRecAbortedF       Mutant = "NoRecAbortedF"
)

// HoldForgotten: a new leader of the core tells how far may be collected before open snapshots have
// told it what they hold (docs/adr/0015).
const HoldForgotten Mutant = "HoldForgotten"

// GatherBlind: leaders gather at the oracle's node whether it has time for them or not.
const GatherBlind Mutant = "GatherBlind"

// CoreInOneZone: the core takes as many voters as there are nodes for, whatever their failure domains.
const CoreInOneZone Mutant = "CoreInOneZone"

// TwinsHeard: two copies of a node are heard in turns, and counted as one that has what both have.
const TwinsHeard Mutant = "TwinsHeard"

// The mutants of storage.
const (
	NoSyncBeforeAnswer  Mutant = "NoSyncBeforeAnswer"
	AnswersOutOfOrder   Mutant = "AnswersOutOfOrder"
	TornMiddleCut       Mutant = "TornMiddleCut"
	ShortLogAccepted    Mutant = "ShortLogAccepted" // a log without its newest segments is taken for a shorter one
	ClosingTrusted      Mutant = "ClosingTrusted"   // where a log was closed is believed though somebody has written on
	LostLogIgnored      Mutant = "LostLogIgnored"   // a replica that has less than its leader knows of it goes on
	LongestWaits        Mutant = "LongestWaits"     // a replica lets others try first that have less of the log
	VanishedIgnored     Mutant = "VanishedIgnored"  // a node does not notice that a replica of its own is gone, and the partition stays without it
	RecycledAccepted    Mutant = "RecycledAccepted"
	PebbleAheadAccepted Mutant = "PebbleAheadAccepted"
	FaultyRejoins       Mutant = "FaultyRejoins"
	LogCutPastFlushed   Mutant = "LogCutPastFlushed"
	LogCutUnderCopy     Mutant = "LogCutUnderCopy"
	LogCutAtOnce        Mutant = "LogCutAtOnce" // replicas keep nothing for others that were away for a moment
	ApplyWithoutIndex   Mutant = "ApplyWithoutIndex"
	CommitAboveLog      Mutant = "CommitAboveLog"
	FullDropsApply      Mutant = "FullDropsApply"
	IngestErrorIgnored  Mutant = "IngestErrorIgnored"
	DamageServed        Mutant = "DamageServed"
	ReadErrorPasses     Mutant = "ReadErrorPasses"    // a sector that the disk cannot read is an error like any other
	PanicSpreads        Mutant = "PanicSpreads"       // a log entry that cannot be read ends the process, not the replica
	AtHandEarly         Mutant = "AtHandEarly"        // a version at hand is served to a view that does not show it
	AtHandLate          Mutant = "AtHandLate"         // a view brings a version that was overwritten since it was opened
	AtHandKept          Mutant = "AtHandKept"         // versions stay at hand when their replica goes
	AtHandUnder         Mutant = "AtHandUnder"        // what is resolved late, under newer versions, is taken for the newest
	AtHandStale         Mutant = "AtHandStale"        // a version stays at hand when it is overwritten
	AtHandIngest        Mutant = "AtHandIngest"       // a version stays at hand when a snapshot takes the place of all
	ShortRowsStay       Mutant = "ShortRowsStay"      // what is removed in the batch that overwrites it is not removed from the store
	LocksSurviveIngest  Mutant = "LocksSurviveIngest" // a copy without locks leaves those that came while it arrived
)

// The mutants of reads without a draw (rules D11, D12).
const (
	NewestLate      Mutant = "NewestLate"      // the leader notes what it has observed when it answers, not when the read arrives
	NewestDeleted   Mutant = "NewestDeleted"   // deletions are no versions from which on an answer holds
	NewestCollected Mutant = "NewestCollected" // nor is the GC threshold a timestamp before which it does not
	NewestAnyway    Mutant = "NewestAnyway"    // the client takes answers that do not overlap for one state
	NewestGoesOn    Mutant = "NewestGoesOn"    // a snapshot that reads again does so at the upper end of what it has read
	BoundIgnored    Mutant = "BoundIgnored"    // the timestamp that is drawn beside a first read does not bound the snapshot
	BoundObserved   Mutant = "BoundObserved"   // the node answers a client's draw with the timestamp that it has observed
)

// The mutants of bounded queues.
const (
	QueueUnbounded Mutant = "QueueUnbounded"
	ReadLeak       Mutant = "ReadLeak"
)

// The mutants of revisioned keyspaces.
const (
	OverlayEarly         Mutant = "OverlayEarly"         // a proposed change is forgotten before all who read the engine earlier are decided
	NothingUnlogged      Mutant = "NothingUnlogged"      // a transaction that changes nothing tells what is not committed
	ReadUnapplied        Mutant = "ReadUnapplied"        // a range does not wait for what is committed
	RevisionApart        Mutant = "RevisionApart"        // the newest revision is not in the batch of its changes
	CompactionEatsDelete Mutant = "CompactionEatsDelete" // a deletion at the revision of a compaction goes with the rest
	RingGap              Mutant = "RingGap"              // a change between what is read from the engine and what is in memory is in neither
	MarkAhead            Mutant = "MarkAhead"            // changes are called complete up to one that they lack
	OmittedSpanShort     Mutant = "OmittedSpanShort"     // the span of an omitted revision lacks its last key
	PieceSkipsKeys       Mutant = "PieceSkipsKeys"       // a piece that previous values shorten keeps its old cursor
	PreviousEarly        Mutant = "PreviousEarly"        // what was there before a change is read before the engine shows it
	RenewUnproven        Mutant = "RenewUnproven"        // a lease is renewed by somebody who may lead no more
	PauseExpires         Mutant = "PauseExpires"         // time in which the leader stood still counts for leases
	LeaseKept            Mutant = "LeaseKept"            // a new leader does not give leases their whole time
	OldLeaseDeletes      Mutant = "OldLeaseDeletes"      // a key goes with a lease that it had once
	UnlistedOverlooked   Mutant = "UnlistedOverlooked"   // a transaction is decided on keys that an ended lease has deleted
	UnlistedStillRead    Mutant = "UnlistedStillRead"    // a read does not wait until the keys of an ended lease are deleted
	LargeUnapplied       Mutant = "LargeUnapplied"       // a large write is evaluated before the revisions ahead of it are applied
	LargeOverlooked      Mutant = "LargeOverlooked"      // requests do not wait for the changes of a large write
	LargeKeepsLeases     Mutant = "LargeKeepsLeases"     // the leader's leases keep the keys that a large write has deleted
	ImportsMix           Mutant = "ImportsMix"           // a page is taken whoever imports
	ImportForgotten      Mutant = "ImportForgotten"      // a new leader does not know that an import is under way
	LatePageShown        Mutant = "LatePageShown"        // a late copy of a page brings old versions into the version cache
	RevisedTwice         Mutant = "RevisedTwice"         // the client sends a write again whose answer was lost
	WriteRepeated        Mutant = "WriteRepeated"        // a node retries a write under a new ID without asking for its receipt
	IDLeftOpen           Mutant = "IDLeftOpen"           // a leader answers "not executed" and still executes the write when it arrives
	OlderTermExecuted    Mutant = "OlderTermExecuted"    // a leader executes a write that names an earlier term
	DeposedDenies        Mutant = "DeposedDenies"        // a leader answers "not executed" for a write that names a later term
	ReceiptUnlogged      Mutant = "ReceiptUnlogged"      // receipts are kept in memory only
	ReceiptUncommitted   Mutant = "ReceiptUncommitted"   // a query is answered from a receipt that is not committed yet
	ReceiptOverwritten   Mutant = "ReceiptOverwritten"   // a late write replaces the receipt of a newer one in its slot
	RebuiltAtNewest      Mutant = "RebuiltAtNewest"      // a response is rebuilt from the newest state
	CollectedAtOnce      Mutant = "CollectedAtOnce"      // a compaction removes the versions from which a response is rebuilt
	PinsForgotten        Mutant = "PinsForgotten"        // a new leader does not keep the versions that stored receipts need
	DiscardedDenied      Mutant = "DiscardedDenied"      // a write whose receipt was deleted counts as not executed
)

// The mutants of automatic compaction.
const (
	CompactedYoung     Mutant = "CompactedYoung"     // a sample counts when it has half the age
	CompactedWhileHeld Mutant = "CompactedWhileHeld" // a hold is ignored
	HoldLostWithLeader Mutant = "HoldLostWithLeader" // a new leader does not honor the holds of the previous one
)

// The mutants of keys that expire.
const (
	ExpiredByGuess   Mutant = "ExpiredByGuess"   // a sweeper takes its own idea of the time for the oracle's
	RewrittenExpires Mutant = "RewrittenExpires" // a key goes though it was written again
	EntryWithoutKey  Mutant = "EntryWithoutKey"  // an entry goes though its key could not be removed
	KeptUnseen       Mutant = "KeptUnseen"       // the next sweep begins behind what this one could not remove
	NoLookBack       Mutant = "NoLookBack"       // or exactly where this one ended
	LeaseUnasked     Mutant = "LeaseUnasked"     // a key goes though its lease lives
	MisfiledStays    Mutant = "MisfiledStays"    // a client leaves entries where its wrong idea of the time has put them
)

// The mutants of change feeds (rules W).
const (
	FeedAhead       Mutant = "FeedAhead"       // an answer does not wait for writes under way
	MarkPastLock    Mutant = "MarkPastLock"    // nor for what locks come to
	FeedGap         Mutant = "FeedGap"         // what a leader remembers counts as all that there was, from the beginning
	FeedParts       Mutant = "FeedParts"       // a page ends within a transaction
	FeedMergedEarly Mutant = "FeedMergedEarly" // a client does not wait for all partitions
)

// The mutants of splits (rules X).
const (
	SplitServesOn  Mutant = "SplitServesOn"  // the old leader answers reads of the upper half until it has applied the cut
	SplitLateDraw  Mutant = "SplitLateDraw"  // or those that waited for their timestamp when it was proposed
	SplitNoDrain   Mutant = "SplitNoDrain"   // the cut is proposed whatever is latched or locked
	SplitAskOld    Mutant = "SplitAskOld"    // a partition takes a commit for aborted whose anchor was split off
	NextKeyspace   Mutant = "NextKeyspace"   // a reverse scan that lacks its last partition asks for the keyspace behind its own
	SplitTwice     Mutant = "SplitTwice"     // a client gives a commit a new name after a split, though a copy was lost
	SplitLockStays Mutant = "SplitLockStays" // the question for an anchor does not follow it
	SplitWideCopy  Mutant = "SplitWideCopy"  // a copy counts whose span was chosen on the other side of a cut
	SplitKeepsRows Mutant = "SplitKeepsRows" // a copy leaves what the old replica had beyond it
	SplitForgotten Mutant = "SplitForgotten" // the core takes the replicas of a reserved id for orphans
	SplitReborn    Mutant = "SplitReborn"    // a replica begins anew under an id that has answered
	SplitStillborn Mutant = "SplitStillborn" // a birth that a crash cut short is taken for damage
)

// The mutants of users (rules U).
const (
	RevokeVolatile Mutant = "RevokeVolatile" // a grant that was revoked is back after a restart
	PolicyStale    Mutant = "PolicyStale"    // the core's leader goes on handing out the policy from before a revocation
	PolicyGoesBack Mutant = "PolicyGoesBack" // a deposed leader replaces a newer policy
)
