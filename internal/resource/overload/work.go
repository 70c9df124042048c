package overload

import (
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// A request's cost is its approximate CPU time in multiples of a small put's. The estimate only
// weighs requests against each other, because windows follow the measured latency.
const (
	keysPerCost  = 8
	bytesPerCost = 4 << 10
	partCost     = 3  // a Prepare, its log entries and its Resolve
	pageCost     = 8  // a scan, whose size is unknown until it has run
	largeCost    = 32 // beyond it, a request has a lane for large ones
	callCost     = 8
	// A call's bytes may be many small keys, which a port decodes one by one. They may also be one large
	// value, which callCostMax keeps from filling the window.
	callBytesPerCost = 128
	callCostMax      = 64
)

// Work describes a request to a Queue.
type Work struct {
	key        laneKey
	precedence kv.Precedence
	cost       int
}

// Each partition has its own lanes, so that neither a stalled disk nor a backlog elsewhere delays
// requests that could be served (rule M11).
type laneKey struct {
	partition kv.PartitionID
	kind      laneKind
	large     bool // one large request can fill a window, and small ones must not wait for it
}

type laneKind uint8

const (
	reads laneKind = iota
	scans
	writes
	uploads
	calls // of a port, whatever their partitions
)

func keyOf(q *kv.Request) laneKey {
	key := laneKey{partition: q.Partition}
	switch r := q.Revisioned; {
	case q.Writes():
		key.kind = writes
	case q.Scan != nil, r != nil && r.Range != nil && len(r.Range.End) > 0:
		key.kind = scans
	}
	return key
}

// Exempt reports whether a request bypasses the Queue and the Budgets. The latency of a watch says
// nothing about the load, and watches that are behind are paced instead.
func Exempt(q *kv.Request) bool { return q.Precedence() == kv.Finishing || q.IsWatch() }

// Request describes a request that is not Exempt.
func Request(q *kv.Request) Work {
	w := Work{keyOf(q), q.Precedence(), costOf(q)}
	w.key.large = w.cost > largeCost
	return w
}

// Upload describes a large request whose body has not been read yet. Reading many at once would make all
// of them late.
func Upload(p kv.PartitionID, bytes int) Work {
	return Work{laneKey{partition: p, kind: uploads}, kv.Starting, 1 + bytes/bytesPerCost}
}

// Call describes a call of gRPC or HTTP whose request has the given size.
func Call(bytes int) Work {
	return Work{laneKey{kind: calls}, kv.Starting, min(callCost+bytes/callBytesPerCost, callCostMax)}
}

func (k laneKey) String() string {
	if k.partition == 0 {
		return "this node"
	}
	return fmt.Sprint("partition ", k.partition)
}

func costOf(q *kv.Request) int {
	keys, bytes := q.Size()
	cost := 1 + keys/keysPerCost + bytes/bytesPerCost + len(q.Portions())
	switch {
	case q.Commit != nil:
		cost += partCost * len(q.Commit.Parts)
	case keyOf(q).kind == scans:
		cost += pageCost
	}
	return cost
}
