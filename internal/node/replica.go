package node

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/replication"
)

// replica is this node's replica of one partition. It combines the Raft group, the leader logic
// that runs while this node leads the group, and the state machine that applies committed entries.
type replica struct {
	group *replication.Group
	leaderLogic
	applier
	leadership
	applying   applying
	applied    applied // summary of the state after the last apply
	garbage    gcState
	sizing     sizing
	logWait    logWait
	unreported bool          // the replica is queued for the next report to the core
	generation kv.Generation // generation of the last descriptor reported to the core
	inbound    *Snapshot     // snapshot that was received but not yet installed or discarded
	removed    bool          // removed from the configuration; destroyed once that is applied
	usedAt     kv.Instant    // time of the latest request
	// wrote is the observed timestamp at the latest write. It is reset to 0 once the outcome
	// horizon, up to which the outcomes of commits may be forgotten, has passed it.
	wrote    kv.Timestamp
	sweeping bool // the replica is in expiries.sweeping
	active   bool // the replica is in the loop's active list
}

// applier is the part of a replica that the applier owns while an Apply is in progress.
type applier struct {
	machine *machine.Machine // applied state
	damage  error            // if not nil, the reason why no more entries can be applied
	sampler mvcc.Sampler     // picks among the versions that the entries write
}

// leadership is the state of a replica that is the leader or is about to be.
type leadership struct {
	leading    bool
	term       kv.Term
	waiting    waitingList    // requests waiting for an election or for the new leader to be ready
	change     *replicaChange // membership change in progress
	unfit      unfitTarget
	split      *split // split in progress
	demand     demand
	keptTerm   kv.Term // the term that kv.MoveLeader.Keep applies to
	rebuilds   map[kv.ReplicaID]rebuilding
	rebuilding rebuilding // the one of those with the highest pressure
	rescues    rescues

	unconfirmed []unconfirmed // in the order of their rounds

	queued   bool   // the replica is in the proposer's queue
	rejected []byte // entry that Raft rejected; retried before any other in this term

	closing   bool // has not yet closed the timestamp that closedSender is waiting to publish
	republish bool // publish the closed timestamp again, as the replicas may have changed
}

// applying counts a replica's applies that are committed but not yet reported as complete.
type applying struct {
	batches  int
	bytes    int64
	deferred []int // indexes in applies.deferred of the pending applies that are deferred
	awaited  bool  // a request has started waiting for an apply since the last commit
}

func (x *applying) add(a *Apply, sign int) {
	x.batches += sign
	for _, e := range a.entries {
		x.bytes += int64(sign * len(e.GetData()))
	}
}

// applied is the event loop's summary of a replica's applied state.
type applied struct {
	gc, horizon   kv.Timestamp
	flushed       kv.LogIndex    // applied index known to be durable
	mergingInto   kv.PartitionID // the merge for which the replica is frozen, or 0
	mvcc.Counters                // size counters as last measured
}
