package node

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/revision"
)

// leader is the side of a replica that decides, while its node leads the group: every kind has one.
type leader interface {
	// Lead begins a term, once everything that earlier leaders committed is applied (A6).
	Lead(term kv.Term, d *kv.Descriptor, gc, horizon kv.Timestamp)
	// Unlead drops what was decided in it (A5).
	Unlead(leader kv.NodeID, term kv.Term)
	// TakeProposal is the data of the next entry; nil: nothing is queued.
	TakeProposal(maxBytes int) []byte
	// Waiting is how much is under way: while it is not 0 the replica is ticked.
	Waiting() int
}

// server is a leader that answers the requests of clients; the core has none.
type server interface {
	leader
	Request(id RequestID, req *kv.Request)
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

// timestamped is a server whose versions are timestamps of the core's oracle: that of a partition.
type timestamped interface {
	server
	// Drawn brings a timestamp, Answered the answer of another partition: both were asked for under a token.
	Drawn(token uint64, t kv.Timestamp)
	Answered(token uint64, resp *kv.Response, err *kv.Error)
	// Close has nothing commit at or below a timestamp any more (G1).
	Close(t kv.Timestamp) bool
	// ProposeGC and ProposeHorizon raise the GC threshold and the outcome horizon.
	ProposeGC(t kv.Timestamp) bool
	ProposeHorizon(t kv.Timestamp) bool
	// Drain, Shut and Reopen are the gate of a split.
	Drain(from kv.Key)
	Shut() (left string)
	Reopen(upper *kv.Descriptor)
	// Seal, Unresolved and Settle end the transactions of dropped keyspaces.
	Seal(generation kv.Generation) (drained bool)
	Unresolved() kv.Unresolved
	Settle(s *kv.Settlement)
	Restoring() bool
	Transactions(most int) (list []kv.TransactionStatus, more int)
}

// resident is a leader whose state lives in the loop, on followers too: that of the core. The engine only keeps it.
type resident interface {
	leader
	// apply returns what the engine is to write.
	apply(e *raftpb.Entry) ([]core.Write, error)
	// load takes the state of a snapshot over.
	load(keys func(yield func(key string, value []byte) bool)) error
}

// decider is the side of a replica that decides while it leads, by what its kind of state machine can do. A new kind
// has a case in deciderOf.
type decider struct {
	leader      leader
	server      server      // the same, if it answers clients; else nil
	timestamped timestamped // the same, if it is that; else nil
	resident    resident    // the same, if it is that; else nil
}

func (x *creations) deciderOf(d *kv.Descriptor) decider {
	p := d.Partition
	if p == kv.SystemPartition {
		return decider{leader: x.core, resident: x.core}
	}
	opts := x.loop.cfg.Partition
	opts.Node = x.loop.id.Node
	if d.Keyspace.Revisioned() {
		r := revision.New(p, revision.Options{
			RequestsMax: opts.RequestsMax, CommitBytesMax: opts.CommitBytesMax, WaitMax: opts.WaitMax, Node: opts.Node,
			RecentBytesMax: x.loop.cfg.RecentBytesMax, TimeAll: opts.TimeAll, ReceiptWindow: x.loop.cfg.ReceiptWindow,
			RangeKeysMax: x.loop.cfg.RangeKeysMax,
		}, revisionSink{x.sink})
		return decider{leader: r, server: r}
	}
	t := partition.New(p, opts, x.sink)
	return decider{leader: t, server: t, timestamped: t}
}
