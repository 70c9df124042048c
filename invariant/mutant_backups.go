package invariant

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
)
