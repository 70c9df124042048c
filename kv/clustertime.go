package kv

import "time"

// ClusterTime describes the clock from which timestamps are drawn, as the core's leader sees it
// (docs/design/time.md).
type ClusterTime struct {
	// Now is the cluster's clock; 0 until it is established after an outage. Timestamps may be
	// ahead of it for a moment after a change of the core's leader.
	Now Timestamp
	// Offset is how far timestamps are ahead of the majority of the wall clocks; negative: behind.
	// It is 0 if no majority agrees.
	Offset time.Duration
	// Verified is set while timestamps are within TimeErrorMax of the wall clocks.
	Verified bool
	// Steps are the forward jumps that the clock has made while the cluster ran, oldest first.
	Steps []TimeStep
	// Unverified are the periods in which Verified did not hold, oldest first.
	Unverified []TimeRange
}

// TimeStep is a forward jump of cluster time, during which no real time passed.
type TimeStep struct {
	Bound Timestamp // all timestamps from before the jump are below it
	By    time.Duration
}

// TimeRange is a period of cluster time. To is 0 if the period has not ended.
type TimeRange struct{ From, To Timestamp }

const (
	// TimeErrorMax bounds the error of a read by time while cluster time is verified: a read at T
	// contains every write that was acknowledged before T - TimeErrorMax.
	TimeErrorMax = time.Second
	// ClockDriftMax is how far a wall clock may be from cluster time and still confirm it. Cluster
	// time follows smaller differences at once, in either direction.
	ClockDriftMax = 500 * time.Millisecond
)

// SteppedSince returns how far cluster time has jumped forward since a timestamp was drawn.
func (c *ClusterTime) SteppedSince(t Timestamp) (sum time.Duration) {
	for _, s := range c.Steps {
		if t < s.Bound {
			sum += s.By
		}
	}
	return sum
}

// End returns when the key of an entry expires: later than Expiry.End by the steps since it was
// written. c may be nil.
func (c *ClusterTime) End(e *Expiry) Timestamp {
	if c == nil {
		return e.End()
	}
	return e.End() + MakeTimestamp(c.SteppedSince(e.Version).Milliseconds(), 0)
}

// Verifies reports whether the timestamps from one time to another are within TimeErrorMax of the
// time of day. It is false for all times while cluster time is not verified, because it is not
// known yet which clocks were right.
func (c *ClusterTime) Verifies(from, to Timestamp) bool {
	for _, r := range c.Unverified {
		if to >= r.From && (r.To == 0 || from < r.To) {
			return false
		}
	}
	return c.Verified
}
