package core

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// The estimated costs are rough, because the planner uses only their proportions, and scales them
// to the measured CPU time. Their unit is the cost of replicating one byte.
const (
	requestWork = 1024 // a request, for the leader
	writeWork   = 1024 // a write, for each replica
	// writeBytesMin is the size of a small log command. It tells the timestamp requests of writes
	// from those of reads.
	writeBytesMin = 32
	writtenMax    = 1 << 36 // bytes per second; keeps the planner's sums from overflowing
	// workSmoothing is the time constant of a partition's average work, in load reports.
	workSmoothing = 16
	// loopCapacity is the number of CPUs that one event loop can keep busy, in thousandths.
	loopCapacity = 3000
	// rateSettleTime is how long a leader's reported rates take to reflect a new term or a split.
	rateSettleTime = kv.Instant(5 * time.Second)
)

// averageWork is the smoothed work of a partition per second. It survives leader moves and splits.
// Otherwise a node that has just received work would appear to have room for more.
type averageWork struct {
	leader, replica int64
	from            kv.NodeID  // sender of the last report
	at              kv.Instant // time of the last report
	heldUntil       kv.Instant // earlier reports do not change the average
}

func (w *averageWork) record(now kv.Instant, from kv.NodeID, x PartitionLoad) {
	*w = w.current(now)
	if w.from != 0 && w.from != from {
		w.heldUntil = now + rateSettleTime
	}
	w.from = from
	w.at = now
	if now < w.heldUntil {
		return
	}
	written := min(x.Written, writtenMax)
	w.leader += (requestWork*int64(x.Requests) - w.leader) / workSmoothing
	writes := min(int64(x.TimestampRequests), written/writeBytesMin)
	w.replica += (writeWork*writes + written - w.replica) / workSmoothing
}

// current returns zero once the reports have stopped, because they omit idle partitions.
func (w *averageWork) current(now kv.Instant) averageWork {
	if now-w.at > rateSettleTime {
		return averageWork{}
	}
	return *w
}

// halve adjusts the average to a split, and returns that of the new partition.
func (w *averageWork) halve(now kv.Instant) averageWork {
	w.leader /= 2
	w.replica /= 2
	w.heldUntil = now + rateSettleTime
	return *w
}

// followReplica moves the leadership to a new replica that was placed to take over a leader's work.
func (ops *operators) followReplica(o *operator) {
	if o.cause == placement.ForLoad && o.add != 0 && !ops.nodes.draining(o.add) {
		ops.start(&operator{
			partition: o.partition,
			moveTo:    o.add,
			cause:     o.cause,
			coolsDown: true,
			planned:   true,
			reason:    o.reason,
		})
	}
}
