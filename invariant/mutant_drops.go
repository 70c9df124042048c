package invariant

// Mutants of dropping keyspaces (rules Q1 to Q7).
const (
	SealVolatile     Mutant = "SealVolatile"     // a new leader does not know that its partition is sealed
	FollowerUnsealed Mutant = "FollowerUnsealed" // a follower serves reads of a sealed partition
	DropUnawaited    Mutant = "DropUnawaited"    // a drop is acknowledged before its partitions are sealed
	DrainedEarly     Mutant = "DrainedEarly"     // a sealed partition counts as drained while a record remains
	SealingIsGone    Mutant = "SealingIsGone"    // a keyspace counts as deleted while its partitions are still draining
	GoneAwaited      Mutant = "GoneAwaited"      // a transaction record keeps waiting for a deleted participant
	LostUnsaved      Mutant = "LostUnsaved"      // a lock whose outcome is lost is removed without saving its value
	StagingLost      Mutant = "StagingLost"      // recovery aborts a parallel commit whose participant was force-dropped (rule Q7)
)

// Mutants of the guards against careless drops, and of repeated drops (rules Q11, Q12 and 53).
const (
	SuccessorOpen       Mutant = "SuccessorOpen"       // the successor of a keyspace with etcd's authentication has none
	TokenKeyReused      Mutant = "TokenKeyReused"      // successors share the key that signs etcd's tokens
	InternalUnprotected Mutant = "InternalUnprotected" // an internal keyspace is dropped like any other
	UnfinishedKept      Mutant = "UnfinishedKept"      // a replica whose creation a crash interrupted outlives its keyspace (rule 53)
)
