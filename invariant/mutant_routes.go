package invariant

// Mutants of the routes between nodes (docs/design/routes.md).
const (
	NoRerouting      Mutant = "NoRerouting"      // a node never leaves a direct route
	NoReturnToDirect Mutant = "NoReturnToDirect" // a route keeps its relay for as long as that works
	NoProbation      Mutant = "NoProbation"      // a route becomes direct at the first pulse of its probe
	ProbationFixed   Mutant = "ProbationFixed"   // the probation does not grow when a direct link fails again
	OfferUnheard     Mutant = "OfferUnheard"     // a relay offers a node from which it has no recent pulse
	RelayNotShunned  Mutant = "RelayNotShunned"  // a relay that has failed is asked again at once
	RelayKept        Mutant = "RelayKept"        // a route keeps a relay whose tunnel cannot be opened
	QueriesToAll     Mutant = "QueriesToAll"     // each round of queries goes to all nodes
	QueriesStayEager Mutant = "QueriesStayEager" // a node that stays silent is asked for at every tick
)
