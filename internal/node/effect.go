package node

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/replication"
)

// Effects is the work that one event-loop iteration asks the host to do. The host may process the
// different fields independently of each other. Within a field, the order matters where its comment
// says so. The slices belong to the host until it returns the struct with Recycle.
type Effects struct {
	// Sends must be sent in this order for each recipient. They need not wait for Appends; a
	// message that depends on a log write is emitted by a later iteration.
	Sends []Send
	// Appends must be written to the log in this order, as one batch with at most one sync. The
	// sync is required if any of them has Sync set. The host then passes all of them to Stored, in
	// the same order.
	Appends []*replication.Append
	// Applies must be run against the engine in this order with RunApplies, and then passed to
	// Applied in the same order.
	Applies []*Apply
	// Reads may run in any order: in the event loop if RunCached succeeds, and otherwise outside it
	// with Run. The host then sends the reply if Finish returns one, and otherwise passes the read
	// to ReadDone.
	Reads []*Read
	// Digests compute the checksums of replicas. The host calls Run outside the event loop and then
	// DigestDone.
	Digests []*DigestTask
	// Collects delete old versions or measure a replica. The host calls Run outside the event loop,
	// at low priority, and then Collected.
	Collects []*CollectTask
	// Plan computes the placement of partitions. The host calls Run outside the event loop, which
	// must stay free to allocate timestamps, and then Planned. Only loop 0 sets it.
	Plan *core.PlanTask
	// Replies are the responses to clients.
	Replies      []Reply
	AdminReplies []AdminReply
	// Snapshots must be built and streamed to other nodes. The host calls SnapshotSent when each
	// transfer ends.
	Snapshots []SendSnapshot
	// Discards are received snapshots that are no longer needed. The host closes their Sinks.
	Discards []*Snapshot
	// ReleaseLog is the lowest log segment that this loop still needs, or 0 if that is unchanged.
	// LowWater combines the values of all loops.
	ReleaseLog uint64
	// FlushEngine requests a background flush of the engine's memtable, so that the log can be
	// truncated.
	FlushEngine bool
	// Expiry reports the deletion of expired keys.
	Expiry []ExpiryReport
	// Faulty describes replicas that were found damaged (rule 56), for the operator log.
	Faulty []string
	// LeaderChanges summarizes which leaderships this loop won and lost, and why, for the operator
	// log. It is set at most once per second.
	LeaderChanges string
	// Warnings are messages for the operator log.
	Warnings []string
	// Nodes is set when the node registry has changed. The host connects to these nodes. Only loop
	// 0 sets it.
	Nodes []kv.NodeInfo
	// Versions is set when the minimum version needed to open the store, or the cluster version,
	// has advanced. The host persists it and then calls Marked. Only loop 0 sets it.
	Versions *Versions
	// Unknown is set when the node has found data that only a newer release understands. The host
	// must shut the node down.
	Unknown *kv.Error
	// Contradiction is set when a leader lacks an entry that is committed on this node. The host
	// must stop the node and keep its data (rule L98).
	Contradiction string
	// Core is set when the core's leader has changed. The host passes it to the other loops. Only
	// loop 0 sets it, and only if there are several loops.
	Core *CoreLeader
}

// Send is an outgoing message. The recipient may be the sending node itself.
type Send struct {
	To      kv.NodeID
	Message Message
	// Guard, if set, must still hold at a clock reading taken just before the message is passed to
	// the network. Otherwise the host drops the message. This protects the timestamps that the
	// oracle has allocated (B1, L17).
	Guard *replication.Guard
}

// Reply is the response to a client request.
type Reply struct {
	ID       RequestID
	Response *kv.Response
	Err      *kv.Error
}

// AdminReply is the response to an admin request.
type AdminReply struct {
	ID       RequestID
	Response *kv.AdminResponse
	Err      *kv.Error
}

// SendSnapshot requests a snapshot transfer to another replica. The host opens an
// mvcc.SnapshotSource with Args, calls FillSnapshot to put the source's state into Message, and
// sends Args, Message and the chunks.
type SendSnapshot struct {
	Args      mvcc.SnapshotArgs
	To        kv.NodeID
	ToReplica kv.ReplicaID
	Message   *raftpb.Message // Raft's MsgSnap for this transfer
}

// Snapshot is a received replica snapshot. Message is its MsgSnap, as completed by FillSnapshot.
// Sink has received and verified all chunks. The host closes Sink when the snapshot appears in
// Effects.Discards.
type Snapshot struct {
	Partition kv.PartitionID
	Message   *raftpb.Message
	Sink      *mvcc.SnapshotSink
}

// Read is a read from the engine. It runs in the event loop if all of its data is cached in memory,
// and otherwise in the reader pool.
type Read struct {
	Task      *view.Task
	Guard     replication.Guard // the lease under which the result may be returned
	Result    *view.Result
	Leaseless bool // no lease check is needed: a majority confirmed the leader, or it is a follower read
	// Meter limits the memory that the read retains; nil means no limit. The host sets it.
	Meter Meter
	// Clock, if set, makes RunReads check the lease between opening the engine snapshot and reading
	// it. The host sets it for a read that may outlast the lease, and would then have to run again
	// (L17).
	Clock interface{ Now() kv.Instant }

	leased  bool         // the lease has held after the snapshot was opened
	replica kv.ReplicaID // the replica that admitted a Leaseless read; 0 means any
}

// leaselessRead returns a read that needs no lease, and that only this replica may serve.
func (r *replica) leaselessRead(t *view.Task) *Read {
	return &Read{Task: t, Leaseless: true, replica: r.group.Replica()}
}

// execute runs the task on a view. While the read waited, its replica may have been removed and
// another one created, which is empty until it receives a snapshot (rule S17). The results of reads
// that are not Leaseless are discarded in that case, because their lease and their term have ended.
func (x *Read) execute(r *mvcc.Reader) *view.Result {
	if x.replica != 0 {
		if kept, _ := r.Replica(x.Task.Partition); kept.Replica != x.replica {
			return view.Failed(kv.Errorf(kv.Unavailable, "partition %d is no longer on this node; try another node",
				x.Task.Partition))
		}
	}
	return x.Task.Execute(r)
}

// Run executes the read on a newly opened engine snapshot.
func (x *Read) Run(e *mvcc.Engine) {
	r, err := e.NewReader()
	if err != nil {
		x.Result = &view.Result{Err: kv.AsError(err)}
		return
	}
	defer r.Close()
	x.Result = x.execute(r)
}

// RunReads executes several reads on one engine snapshot. If clock is not nil, it is used to
// measure the reads whose task is Timed. If yield is not nil, scans call it periodically (see
// mvcc.Reader.SetYield).
func RunReads(e *mvcc.Engine, reads []*Read, clock func() kv.Instant, yield func()) {
	r, err := e.NewReader()
	if err != nil {
		for _, x := range reads {
			x.Result = &view.Result{Err: kv.AsError(err)}
		}
		return
	}
	defer r.Close()
	r.SetYield(yield)
	for _, x := range reads {
		if x.Clock != nil && x.Task.Serve && !x.Leaseless {
			x.leased = x.Guard.Holds(x.Clock.Now())
			if !x.leased {
				x.Result = view.Failed(errLeaseExpired)
				continue
			}
		}
		r.SetMeter(x.Meter)
		if clock == nil || !x.Task.Timed() {
			x.Result = x.execute(r)
		} else {
			begin := clock()
			x.Result = x.execute(r)
			x.Result.Took = time.Duration(clock() - begin)
		}
		if x.Meter != nil {
			x.Meter.Executed()
		}
	}
}

// errLeaseExpired is the result of a read that was not executed. ReadDone starts that read again.
var errLeaseExpired = kv.Errorf(kv.Unavailable, "the leader's lease expired while the read was queued").
	WithRemedy("; try again")

// Meter limits the memory that a read retains, including its result.
type Meter interface {
	mvcc.Meter
	// Executed is called by RunReads once the read has its Result, and before the next read starts.
	// It may replace the result with an error.
	Executed()
}

// RunCached tries to execute the read from in-memory data only, so it may be called in the event
// loop. If it returns false, the caller must call Run.
func (x *Read) RunCached(n mvcc.Newest) (ok bool) {
	x.Result, ok = x.Task.ExecuteCached(n)
	return ok
}

// Finish returns the reply to a read that serves a client directly. fresh is this node's clock,
// read after Run or RunCached. If Finish returns false, the host must pass the read to ReadDone
// instead.
func (x *Read) Finish(fresh kv.Instant) (Reply, bool) {
	if x.Task.Request&InboundRequest != 0 { // the node responds to other partitions
		return Reply{}, false
	}
	return x.finish(fresh)
}

func (x *Read) finish(fresh kv.Instant) (Reply, bool) {
	if !x.Task.Serve || !x.Leaseless && !x.leased && !x.Guard.Holds(fresh) {
		return Reply{}, false
	}
	if x.Task.Unanswered(x.Result) || len(x.Result.Due) > 0 {
		return Reply{}, false
	}
	if e := x.Result.Err; e != nil && (e.Kind == kv.Corruption || e.Kind == kv.TooNew) {
		return Reply{}, false // the node has to handle this error
	}
	x.Task.Tell(x.Result)
	return Reply{ID: x.Task.Request, Response: x.Result.Response, Err: x.Result.Err}, true
}
