package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// RequestID identifies a request. The host assigns one to each request that it admits.
type RequestID = lead.RequestID

// Sink receives a partition's effects and is implemented by the node. Its methods must not call
// back into the partition.
type Sink interface {
	// RequestTimestamp requests one timestamp from the oracle. The node delivers it later by
	// calling DeliverTimestamp(token, ts). Requests receive ascending timestamps and are delivered
	// in request order (rule B7). A request is never served by an oracle call that is already in
	// flight (rule B1).
	RequestTimestamp(p *Partition, token uint64)
	// Read executes a task. It either runs t.Execute outside the event loop, on an engine snapshot
	// taken now or later, or runs t.ExecuteCached in the loop when the iteration's effects are
	// dispatched. If t.Serve is set, the node sends the response itself, provided that the lease
	// still holds afterwards or leadership was confirmed beforehand (rule D5). Otherwise the node
	// passes the result to ReadDone.
	Read(t *view.Task)
	// Reply responds to a request. It is called once for every request that is neither canceled nor
	// passed to Read in a task with Serve set.
	Reply(id RequestID, resp *kv.Response, err *kv.Error)
	// Call sends a request to the leader of another partition. The node delivers the response later
	// by calling Answered(token, resp, err), at most once and possibly never.
	Call(p *Partition, token uint64, to kv.PartitionID, req *kv.Request)
	// Leads reports whether this node also leads partition p, according to local information. A
	// wrong result affects only performance.
	Leads(p kv.PartitionID) bool
	// Closed reports that every write at or below t is applied, proposed or queued (rule G1). Once
	// the queued commands are proposed, the node may publish t with the log's last index. The node
	// must confirm that this leader had no successor when t was allocated.
	Closed(p *Partition, t kv.Timestamp)
	// Propose signals that commands are queued. At the end of the event-loop iteration, the node
	// calls TakeProposal until it returns nil.
	Propose(p *Partition)
	// ApplyNow asks the node to apply committed entries immediately, because a request now waits
	// for an entry that Committed allowed it to defer.
	ApplyNow(p *Partition)
	// Now returns the time of the current event.
	Now() kv.Instant
	// Observed returns the newest timestamp that this node has observed.
	Observed() kv.Timestamp
	// Farthest returns the time to add to a timeout for each round trip to another node.
	Farthest() time.Duration
}
