package node

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/replication"
)

// replica is one partition on this node: the group that agrees, the leader that decides while this node leads the group,
// and the machine that applies.
type replica struct {
	group *replication.Group
	decider
	applier
	leadership
	applying   applying
	applied    applied // as last applied
	garbage    collecting
	sizing     sizing
	unreported bool          // in the list of those that the next report to the core has
	generation kv.Generation // of the newest descriptor in a report
	inbound    *Snapshot     // received and not yet installed or discarded
	removed    bool          // from the configuration: to be destroyed once that is applied
	usedAt     kv.Instant    // of the newest request
	wrote      kv.Timestamp  // not before the newest commit asked for here; 0 = all of it is old and collected
	active     bool          // in the list of replicas that are ticked
}

// applier is the part of a replica that belongs to the applier while an Apply is under way.
type applier struct {
	machine *machine.Machine // applied state
	damage  error            // why nothing can be applied any more; nil: it can
}

// leadership is what a replica has in hand while it leads, or is about to.
type leadership struct {
	leading bool
	term    kv.Term
	waiting waitingList    // requests that came between election and readiness
	change  *replicaChange // of the replicas, under way
	split   *split         // under way
	demand  demand

	queued  bool   // in the list of those with commands for the next entry
	refused []byte // an entry that raft did not take: goes before all others of the term

	closing   bool // has not closed the timestamp of the round
	republish bool // to the nodes of its replicas, which may be others
}

// applying is what is committed and not applied, as far as the loop knows.
type applying struct {
	batches  int
	bytes    int64
	deferred int  // of the batches
	awaited  bool // since the last commit: somebody waits for what is committed
}

func (x *applying) add(a *Apply, sign int) {
	x.batches += sign
	for _, e := range a.entries {
		x.bytes += int64(sign * len(e.GetData()))
	}
}

// applied is what the loop knows of the applied state.
type applied struct {
	gc, horizon   kv.Timestamp
	flushed       kv.LogIndex // durably, as far as is known
	mvcc.Counters             // as last measured
}
