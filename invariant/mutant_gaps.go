package invariant

// The mutants of jumps, gaps and fences (rules R28 to R34).
const (
	JumpFixed        Mutant = "JumpFixed"        // a jump goes a fixed increment at least, so two of them can meet
	GapUnrecorded    Mutant = "GapUnrecorded"    // an import jumps without recording the gap
	GapForgotten     Mutant = "GapForgotten"     // a new leader does not know the gaps
	GapReadLocally   Mutant = "GapReadLocally"   // a serializable read is served in a gap
	GapReadInWrite   Mutant = "GapReadInWrite"   // a range in a transaction that may write is served in a gap
	GapWatched       Mutant = "GapWatched"       // a leader lets a client follow changes from within a gap
	GapPassedByHub   Mutant = "GapPassedByHub"   // the etcd port carries waiting watchers across a gap
	RingAcrossGap    Mutant = "RingAcrossGap"    // the changes in memory are kept across a jump
	TokensLeftBehind Mutant = "TokensLeftBehind" // a restore advances fencing tokens only if it restores their keyspace
	GapsNotSaved     Mutant = "GapsNotSaved"     // a backup omits the gaps
	OwnerUnchecked   Mutant = "OwnerUnchecked"   // a commit does not ask whether its lock is still held
)
