package core

import "github.com/kvd-db/kvd/kv"

// A leader never works below kv.VersionFloor, but the state machine does: a lagging replica applies
// entries that the others applied with an old release, and must give them the same effect (rule V10).
// Otherwise the replicas diverge without any error. These constants hold the version from which each
// effect applies. They stay for as long as the stores of those versions open.
const (
	sinceVotersFall      kv.Version = 9  // setVoters may lower the target
	sinceEarlySplits     kv.Version = 9  // a keyspace that is being created may reserve a split
	sinceFormerKeyspaces kv.Version = 9  // a drop records the former keyspace
	sinceDisplacements   kv.Version = 10 // a join displaces the node at its address, instead of replacing it
	sinceBackupRecords   kv.Version = 10 // each continuous backup has its own record
	sinceMerges          kv.Version = 10 // a split marks its boundary as automatic
	// From sinceGuards on, internal keyspaces are protected from a drop, and etcd's authentication
	// outlasts the drop of its keyspace.
	sinceGuards kv.Version = 12
	// From sinceRequestSplits on, the keyspace of idempotency records may reserve a split.
	sinceRequestSplits kv.Version = 13
)

// sinceVotersMin is the first version with the key keyVotersMin. kvd recover needs it because it
// rebuilds a core at the version of its survivors' data.
const sinceVotersMin kv.Version = 8

// HasMerges reports whether the records come from a version in which partitions merge.
func (r *Records) HasMerges() bool { return r.Version >= sinceMerges }
