package invariant

// Mutants of views and jobs (rules S17 and S18), and of the order of a split's log records (rule X6).
const (
	ThresholdNewer      Mutant = "ThresholdNewer"      // a read takes the GC threshold from a state that is newer than its view
	CountNewer          Mutant = "CountNewer"          // a read combines a cached count with an older view
	BacklogStale        Mutant = "BacklogStale"        // a cached backlog stays in use although a lock has resolved within it
	ScanCacheLate       Mutant = "ScanCacheLate"       // a scan caches a span that was written after its view was opened
	ReadOnSuccessor     Mutant = "ReadOnSuccessor"     // a read runs on a later replica than the one that admitted it
	CollectAcrossIngest Mutant = "CollectAcrossIngest" // garbage collection commits deletions that it chose before an ingestion
	IngestOvertakes     Mutant = "IngestOvertakes"     // an ingestion does not wait for a batch that is being committed
	CreateOvertakes     Mutant = "CreateOvertakes"     // a new replica is durable before the batch that has freed its keys
	SplitOvertakes      Mutant = "SplitOvertakes"      // the first log record of a split's new replica overtakes the parent's commit index
)
