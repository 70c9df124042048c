package invariant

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
	OwnerUnchecked   Mutant = "OwnerUnchecked"   // a commit does not check that its lock is still held
)
