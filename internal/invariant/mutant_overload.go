package invariant

// Mutants of admission under overload.
const (
	WaitsToDeadline Mutant = "WaitsToDeadline" // a request waits until its deadline
	StallRefused    Mutant = "StallRefused"    // the time in which nothing is answered counts as overload
	WindowFixed     Mutant = "WindowFixed"     // a window ignores late responses
	BegunWaits      Mutant = "BegunWaits"      // a transaction's later steps queue with new work
	NoBudget        Mutant = "NoBudget"        // a client sends every request to an overloaded partition
	TimeoutsIgnored Mutant = "TimeoutsIgnored" // only a refusal begins a client's budget
	ShedLate        Mutant = "ShedLate"        // a port does not count the calls that it has let pass until they enter
)
