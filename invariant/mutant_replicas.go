package invariant

// DependenciesKeepThree leaves the internal keyspaces at three replicas when a keyspace has five.
const DependenciesKeepThree Mutant = "DependenciesKeepThree"

// ShrinkOnOldReports removes surplus voters without first hearing from the voters that remain.
const ShrinkOnOldReports Mutant = "ShrinkOnOldReports"
