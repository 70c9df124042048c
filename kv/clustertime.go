package kv

import "time"

// ClusterTime describes the clock from which the oracle allocates timestamps, as the core's leader
// sees it (docs/design/time.md).
type ClusterTime struct {
	// Now is the current cluster time. After an outage it is 0 until the clock is established
	// again. Timestamps may be briefly ahead of it after a change of the core's leader.
	Now Timestamp
	// Offset is how far timestamps are ahead of the majority of the wall clocks, or behind if it is
	// negative. It is 0 if no majority agrees.
	Offset time.Duration
	// Verified is set while timestamps are within TimeErrorMax of the wall clocks.
	Verified bool
	// Steps are the forward jumps that the clock has made while the cluster was running, oldest
	// first.
	Steps []TimeStep
	// Unverified are the periods in which Verified was false, oldest first.
	Unverified []TimeRange
}

// TimeStep is a forward jump of cluster time, during which no real time passed.
type TimeStep struct {
	Bound Timestamp // all timestamps allocated before the clock's jump are below Bound
	By    time.Duration
}

// TimeRange is a period of cluster time. To is 0 if the period has not ended.
type TimeRange struct{ From, To Timestamp }

const (
	// TimeErrorMax bounds the error of a read by time while cluster time is verified: a read at T
	// contains every write that was acknowledged before T - TimeErrorMax.
	TimeErrorMax = time.Second
	// ClockDriftMax is how far a wall clock may differ from cluster time and still confirm it.
	// Cluster time follows smaller differences immediately, in either direction.
	ClockDriftMax = 500 * time.Millisecond
)

// SteppedSince returns how far cluster time has jumped forward since t was allocated.
func (c *ClusterTime) SteppedSince(t Timestamp) (sum time.Duration) {
	for _, s := range c.Steps {
		if t < s.Bound {
			sum += s.By
		}
	}
	return sum
}

// End returns the time at which the key of the expiry entry e expires: Expiry.End plus the clock's
// forward jumps since its TTL started. c may be nil.
func (c *ClusterTime) End(e *Expiry) Timestamp {
	if c == nil {
		return e.End()
	}
	return e.End() + MakeTimestamp(c.SteppedSince(e.Start()).Milliseconds(), 0)
}

// Verifies reports whether all timestamps between from and to are within TimeErrorMax of the time
// of day. While cluster time is not verified it returns false for every period, because it is not
// yet known which clocks were right.
func (c *ClusterTime) Verifies(from, to Timestamp) bool {
	for _, r := range c.Unverified {
		if to >= r.From && (r.To == 0 || from < r.To) {
			return false
		}
	}
	return c.Verified
}
