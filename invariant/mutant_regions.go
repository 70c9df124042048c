package invariant

// Mutants of the placement of leaders across regions (Z16 to Z19).
const (
	DistantLeads        Mutant = "DistantLeads"        // a partition's leader stays on a node that is far from a majority
	DistantCoreStays    Mutant = "DistantCoreStays"    // the core's leader stays there
	CountsIgnoreRegions Mutant = "CountsIgnoreRegions" // balancing moves leaders to a distant or less preferred voter
	ReturnsAtOnce       Mutant = "ReturnsAtOnce"       // an administrator's move to a distant node is undone within its minute
	SuccessorDistant    Mutant = "SuccessorDistant"    // a node that shuts down hands over to any region
	ClientsIgnored      Mutant = "ClientsIgnored"      // no leader is on a distant node, although its clients would wait less there
	PreferenceIgnored   Mutant = "PreferenceIgnored"   // leaders do not return to the preferred region
	ReturnsEagerly      Mutant = "ReturnsEagerly"      // a leader's moves between regions do not back off
	ShortOutagesUnseen  Mutant = "ShortOutagesUnseen"  // a node counts as steady through a quick restart or a short cut
	CountsCrossEagerly  Mutant = "CountsCrossEagerly"  // moves that even out counts ignore that backoff
	KeptLeaderMoves     Mutant = "KeptLeaderMoves"     // balancing undoes etcd's MoveLeader
)
