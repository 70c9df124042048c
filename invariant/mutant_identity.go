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
	AnyPeerRecovered     Mutant = "AnyPeerRecovered"     // the copy from before a recovery counts as the recovered cluster
	LostByPlanOnly       Mutant = "LostByPlanOnly"       // a lost node starts beside survivors that do not state its cluster
	LoneCopyUnrelated    Mutant = "LoneCopyUnrelated"    // a lone copy starts beside survivors that joined after it was made
)
