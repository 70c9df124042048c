package invariant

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
