package invariant

// This file declares the mutants of storage, backups and undo.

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
	LastWriteCut        Mutant = "LastWriteCut"     // damage to the log's last write is taken for a torn tail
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

// Mutants of backups and their logs (rules N1 to N9).
const (
	BackupFileReplaced     Mutant = "BackupFileReplaced"     // a run overwrites the files of a concurrent run
	SegmentReplaced        Mutant = "SegmentReplaced"        // a follower overwrites the segment of another follower
	PackedSegmentRewritten Mutant = "PackedSegmentRewritten" // a follower does not notice that its segment's name was freed by a pack
	LogPageSkipped         Mutant = "LogPageSkipped"         // a segment has only the first page of a partition's changes
	ReplayPastPoint        Mutant = "ReplayPastPoint"        // a restore applies the whole last segment
	RevisionsUnsliced      Mutant = "RevisionsUnsliced"      // all revisions of a segment take effect at its beginning
	FullReadyEarly         Mutant = "FullReadyEarly"         // a full backup is used from its timestamp instead of from its end
	KeptFullPruned         Mutant = "KeptFullPruned"         // pruning deletes the full backup that the oldest kept point needs
	SegmentLinkUnchecked   Mutant = "SegmentLinkUnchecked"   // a restore accepts a segment of another log
	RevokedUsersRevived    Mutant = "RevokedUsersRevived"    // a restore into a running cluster takes the users from the backup
	WitnessIgnored         Mutant = "WitnessIgnored"         // a follower continues although the cluster lacks the log's last change
	StopUncovered          Mutant = "StopUncovered"          // a follower stops successfully without storing the last writes
	QuotaUnsuspended       Mutant = "QuotaUnsuspended"       // a restore fails at the quota that its keyspace had
	PrefixOverrun          Mutant = "PrefixOverrun"          // a restore of a prefix also replaces the keys after it
	StampsUnawaited        Mutant = "StampsUnawaited"        // a restore ends while new appends would sort before restored ones
)

// Planted bugs of the comparison of replicas (docs/design/comparisons.md).
const (
	GarbageCompared    Mutant = "GarbageCompared"    // a checksum covers versions that other replicas may have collected
	IndexesMixed       Mutant = "IndexesMixed"       // checksums of different log indexes are compared
	AlarmVolatile      Mutant = "AlarmVolatile"      // a restart forgets that replicas differ
	MinorityDecides    Mutant = "MinorityDecides"    // replicas are stopped without a majority against them
	CopiesVote         Mutant = "CopiesVote"         // a copy of a disputed replica makes a majority for it
	VerdictVolatile    Mutant = "VerdictVolatile"    // an outvoted replica serves again after a restart
	VerdictByNode      Mutant = "VerdictByNode"      // a late verdict stops the successor of the outvoted replica
	DisputedServes     Mutant = "DisputedServes"     // replicas that differ serve until a majority decides
	SuspensionVolatile Mutant = "SuspensionVolatile" // a restart lifts the suspension of replicas that differ
)

// Mutants of skipping runs of tombstones in scans (rule S13).
const (
	DeadRunKept    Mutant = "DeadRunKept"    // a write into a recorded run of tombstones does not split the run
	DeadRunTooNew  Mutant = "DeadRunTooNew"  // a scan skips keys that were deleted after its timestamp
	DeadRunLate    Mutant = "DeadRunLate"    // a scan records a run although its engine snapshot is out of date
	DeadRunBridged Mutant = "DeadRunBridged" // a scan records the gap between two runs although it has a live key
	DeadRunWritten Mutant = "DeadRunWritten" // a write during a scan does not shorten the run that the scan records
)

// Mutants that let something pile up (rules S19 and T12). They show only after many retention periods.
const (
	MovingThresholdUnused Mutant = "MovingThresholdUnused" // a GC threshold that automatic compaction keeps moving starts no collection
	LargeValuesUncounted  Mutant = "LargeValuesUncounted"  // a pass counts only the key of a large value
	VoidEntriesKept       Mutant = "VoidEntriesKept"       // the entries of rewritten keys stay in the expiry index until they are due
)

// BulkOutrunsApplier admits commits of many keys however far the applier is behind (rule S23).
const BulkOutrunsApplier Mutant = "BulkOutrunsApplier"

// Planted bugs of kvcli undo (docs/operate/undo.md).
const (
	UndoOverlooksRecreated Mutant = "UndoOverlooksRecreated" // a key that the interval deleted and wrote again is not named
	UndoOverlooksRepeated  Mutant = "UndoOverlooksRepeated"  // a key that the interval deleted twice counts as restored
	UndoKeepsOverwrites    Mutant = "UndoKeepsOverwrites"    // a value of the interval stays if the one that it replaced has expired
)

// Mutants of views and jobs (rules S17 and S18), and of the order of a split's log records (rule X6).
const (
	ThresholdNewer      Mutant = "ThresholdNewer"      // a read takes the GC threshold from a state that is newer than its view
	CountNewer          Mutant = "CountNewer"          // a read combines a cached count with an older view
	BacklogStale        Mutant = "BacklogStale"        // a cached backlog stays in use although a lock has resolved within it
	ReadOnSuccessor     Mutant = "ReadOnSuccessor"     // a read runs on a later replica than the one that admitted it
	CollectAcrossIngest Mutant = "CollectAcrossIngest" // garbage collection commits deletions that it chose before an ingestion
	IngestOvertakes     Mutant = "IngestOvertakes"     // an ingestion does not wait for a batch that is being committed
	CreateOvertakes     Mutant = "CreateOvertakes"     // a new replica is durable before the batch that has freed its keys
	SplitOvertakes      Mutant = "SplitOvertakes"      // the first log record of a split's new replica overtakes the parent's commit index
)

// Mutants of rebuilds under load (rule S25).
const (
	LocksUncharged Mutant = "LocksUncharged" // shared locks are not slowed down for a rebuild
	RebuildOutrun  Mutant = "RebuildOutrun"  // writes are only delayed for a rebuild, however many arrive
	RebuildLogCut  Mutant = "RebuildLogCut"  // the log for a new replica is given up at the size of the node's data
	VoterOutrun    Mutant = "VoterOutrun"    // a voter gets no help, however many snapshots it needs
	RescueEndless  Mutant = "RescueEndless"  // writers yield to a slow voter without a time limit
)
