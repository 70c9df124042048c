package invariant

// Mutants of the routes between nodes (docs/design/routes.md).
const (
	NoRerouting      Mutant = "NoRerouting"      // a node never leaves a direct route, and no leader moves because of its links
	NoReturnToDirect Mutant = "NoReturnToDirect" // a route keeps its relay for as long as that works
	NoProbation      Mutant = "NoProbation"      // a route becomes direct at the first pulse of its probe
	ProbationFixed   Mutant = "ProbationFixed"   // the probation does not grow when a direct link fails again
	OfferUnheard     Mutant = "OfferUnheard"     // a relay offers a node from which it has no recent pulse
	RelayNotShunned  Mutant = "RelayNotShunned"  // a relay that has failed is asked again at once
	RelayKept        Mutant = "RelayKept"        // a route keeps a relay whose tunnel cannot be opened
	QueriesToAll     Mutant = "QueriesToAll"     // each round of queries goes to all nodes
	QueriesStayEager Mutant = "QueriesStayEager" // a node that stays silent is asked for at every tick
)

// Mutants of the rules for other faults that last (L115 to L119, L122, Z14, Z15 and Z20).
const (
	ReleasePostponed   Mutant = "ReleasePostponed"   // a former leader releases its followers only when its campaign is due
	LearnersKept       Mutant = "LearnersKept"       // a former leader releases only the voters of its own configuration (L82)
	MissingWithoutCore Mutant = "MissingWithoutCore" // a replica counts as lost although the order to create it cannot arrive
	UnfitAwaited       Mutant = "UnfitAwaited"       // a membership change waits for a node that cannot store the new replica
	CutOffLeads        Mutant = "CutOffLeads"        // a leader stays although another voter is better connected
	ToTheCutOff        Mutant = "ToTheCutOff"        // a leader transfers to a voter that is less well connected
	FlappingLeads      Mutant = "FlappingLeads"      // a node that keeps losing its peers is given leaderships
	RestEndsAnyway     Mutant = "RestEndsAnyway"     // a node's rest ends although one of its links keeps failing
	FlappingCounts     Mutant = "FlappingCounts"     // a peer that keeps failing counts as steady as soon as any other
	FlappingHides      Mutant = "FlappingHides"      // a peer that flaps for all nodes makes up for one that a leader has lost
	FailedTargetKept   Mutant = "FailedTargetKept"   // a repair keeps trying the node on which it has failed
	FlappingFilled     Mutant = "FlappingFilled"     // replicas move to a node whose links keep failing
	HungKeepsReplicas  Mutant = "HungKeepsReplicas"  // the replicas on a disk that hangs are never replaced
)
