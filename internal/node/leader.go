package node

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// leader is the logic that a replica runs while it leads its Raft group. Every kind of replica
// implements it.
type leader interface {
	// Lead starts a leadership term. It is called once everything that earlier leaders committed is
	// applied (A6).
	Lead(term kv.Term, d *kv.Descriptor, gc, horizon kv.Timestamp)
	// EndLeadership ends the term and discards its volatile state (A5).
	EndLeadership(leader kv.NodeID, term kv.Term)
	// TakeProposal returns the data of the next entry to propose, or nil if nothing is queued.
	TakeProposal(maxBytes int) []byte
	// Waiting returns the amount of work in progress. The replica is ticked while it is not 0.
	Waiting() int
}

// server is a leader that serves client requests. The core is not a server.
type server interface {
	leader
	Cancel(id RequestID)
	ReadDone(t *view.Task, r *view.Result)
	Tick()
	Committed(term kv.Term, index kv.LogIndex) (waits bool)
	Applied(index kv.LogIndex, gc, horizon kv.Timestamp)
	SetDescriptor(d *kv.Descriptor)
	ProposeDigest(id uint64) bool
	Inflight() (commands, bytes int)
	Load() lead.Load
}

// timestamped is a server that versions its data with timestamps from the oracle. Ordinary
// partitions implement it; revisioned keyspaces do not.
type timestamped interface {
	server
	Request(id RequestID, req *kv.Request)
	Knows(id kv.TxID) bool
	// DeliverTimestamp delivers a requested timestamp, and Answered delivers the response from
	// another partition. The token identifies the request.
	DeliverTimestamp(token uint64, t kv.Timestamp)
	Answered(token uint64, resp *kv.Response, err *kv.Error)
	// Close closes timestamp t: no further commit gets a timestamp at or below it (G1).
	Close(t kv.Timestamp) bool
	// ProposeGC raises the GC threshold. ProposeHorizon raises the outcome horizon, up to which the
	// outcomes of commits may be forgotten.
	ProposeGC(t kv.Timestamp) bool
	ProposeHorizon(t kv.Timestamp) bool
	// During a split, Drain blocks writes to the keys being split off, Shut blocks reads of them as
	// well, and Reopen resumes the blocked requests.
	Drain(from kv.Key)
	Shut() (left string)
	Reopen(upper *kv.Descriptor)
	// Freeze blocks all keys for a merge. CalledKey helps to trace a participant that was merged.
	Freeze()
	CalledKey(token uint64) kv.Key
	// Seal closes a partition of a dropped keyspace to new work, and Sealed tells that this is
	// durable. Unresolved summarizes the long-unresolved transactions, and Settle finishes those
	// that wait for deleted keyspaces.
	Seal(generation kv.Generation) (drained bool)
	Sealed() bool
	Retire()
	Unresolved() kv.Unresolved
	Settle(s *kv.Settlement)
	Restoring() bool
	// Expiring and LeasesEnded tell the leader which keys may expire, and Sweep makes it delete them.
	Expiring([]mvcc.Expiring)
	LeasesEnded([]kv.LeaseID) bool
	Sweep() (again bool, backlog time.Duration)
	Sweeping() bool
	Transactions(most int) (list []kv.TransactionStatus, more int)
}

// resident is a leader whose state lives in the event loop, on followers as well. The engine only
// persists that state. The core is the only resident.
type resident interface {
	leader
	// apply applies an entry and returns the writes for the engine.
	apply(e *raftpb.Entry) ([]core.Write, error)
	// load replaces the state with that of a snapshot.
	load(keys func(yield func(key string, value []byte) bool)) error
}

// leaderLogic holds a replica's leader logic under each of the interfaces that it implements. A new
// kind of state machine needs a case in newLeaderLogic.
type leaderLogic struct {
	leader      leader
	server      server              // the leader if it implements server, otherwise nil
	timestamped timestamped         // the leader if it implements timestamped, otherwise nil
	resident    resident            // the leader if it implements resident, otherwise nil
	revisioned  *revision.Partition // the leader if the keyspace is revisioned, otherwise nil
}

func (x *creations) newLeaderLogic(d *kv.Descriptor) leaderLogic {
	p := d.Partition
	if p == kv.SystemPartition {
		return leaderLogic{leader: x.core, resident: x.core}
	}
	opts := x.loop.cfg.Partition
	opts.Node = x.loop.id.Node
	if d.Keyspace.Revisioned() {
		r := revision.New(p, revision.Options{
			RequestsMax: opts.RequestsMax, CommitBytesMax: opts.CommitBytesMax, WaitMax: opts.WaitMax, Node: opts.Node,
			RecentBytesMax: x.loop.cfg.RecentBytesMax, TimeAll: opts.TimeAll, ReceiptWindow: x.loop.cfg.ReceiptWindow,
			RangeKeysMax: x.loop.cfg.RangeKeysMax, AwaitTime: true,
		}, revisionSink{x.sink})
		return leaderLogic{leader: r, server: r, revisioned: r}
	}
	t := partition.New(p, opts, x.sink)
	return leaderLogic{leader: t, server: t, timestamped: t}
}
