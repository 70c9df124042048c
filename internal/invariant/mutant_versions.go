package invariant

// Mutants that give an old entry of the core's log the effect that it has at a later version (rule V10).
const (
	OldVotersLowered  Mutant = "OldVotersLowered"  // the core's number of voters falls before version 9
	OldSplitEarly     Mutant = "OldSplitEarly"     // a keyspace that is being created reserves a split before version 9
	OldDropRemembered Mutant = "OldDropRemembered" // a drop records the former keyspace before version 9
	OldJoinDisplaces  Mutant = "OldJoinDisplaces"  // a join displaces a node before version 10, instead of replacing it
	OldBackupsTracked Mutant = "OldBackupsTracked" // each continuous backup is recorded before version 10
	OldSplitAutomatic Mutant = "OldSplitAutomatic" // a split marks its boundary as automatic before version 10
	OldDropRefused    Mutant = "OldDropRefused"    // internal keyspaces are protected before version 12
)
