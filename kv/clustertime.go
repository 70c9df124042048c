package kv

import (
	"slices"
	"time"
)

// ClusterTime describes the clock from which the oracle allocates timestamps, as the core's leader
// sees it (docs/design/time.md).
type ClusterTime struct {
	// Now is the current cluster time. After an outage it is 0 until the clock is established
	// again. Timestamps may be briefly ahead of it after a change of the core's leader.
	Now Timestamp
	// Offset is how far timestamps are ahead of the majority of the wall clocks, or behind if it is
	// negative. It is 0 if no majority agrees, unless the time is in doubt.
	Offset time.Duration
	// Verified is set while timestamps are within TimeErrorMax of the wall clocks.
	Verified bool
	// Steps are the forward jumps that the clock has made while the cluster was running, oldest
	// first. A jump that makes up for an outage must count toward the TTLs from before the outage, so a
	// negative step at the outage cancels it for them.
	Steps []TimeStep
	// Doubts are the starts after outages that are still in doubt, oldest first (rule T15). By is how far the
	// wall clocks claimed to be ahead of cluster time at that start.
	Doubts []TimeStep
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
	// OutageTrustedMax is the longest outage that the wall clocks alone prove at a start (rule T15).
	OutageTrustedMax = 2 * time.Minute
	// DoubtGap is the least distance from the bound of a step to that of a later doubt. A TTL that is kept
	// during the doubt starts between them.
	DoubtGap = 2 * time.Millisecond
)

// InDoubt reports whether the length of the last outage is still unknown. c may be nil.
func (c *ClusterTime) InDoubt() bool { return c != nil && len(c.Doubts) > 0 }

// DoubtedBetween reports whether an outage in doubt lies between two timestamps. The last of Doubts does not
// decide that: a leader can record its start twice, and the second bound is ahead of its first timestamps.
func (c *ClusterTime) DoubtedBetween(from, to Timestamp) bool {
	return slices.ContainsFunc(c.Doubts, func(d TimeStep) bool { return from < d.Bound && d.Bound <= to })
}

// Provisional reports whether t, or the present if t is 0, is far behind the wall clocks because of an outage
// in doubt. The end of a TTL that starts then is not known until the doubt ends, which it does within
// minutes. c may be nil.
func (c *ClusterTime) Provisional(t Timestamp) bool {
	if !c.InDoubt() || t != 0 && t < c.Doubts[0].Bound {
		return false
	}
	return c.Now == 0 || -c.Offset > OutageTrustedMax
}

// ClaimedEnd returns the time at which the TTL of l elapses if the wall clocks were right at all starts
// that are in doubt.
func (c *ClusterTime) ClaimedEnd(l Lifetime) Timestamp {
	var lag time.Duration
	for _, d := range c.Doubts {
		if d.Bound <= l.Start {
			lag = d.By
		}
	}
	return c.End(l) + MakeTimestamp(lag.Milliseconds(), 0)
}

// Wall returns the time according to the wall clocks.
func (c *ClusterTime) Wall() Timestamp {
	return MakeTimestamp(max(c.Now.UnixMillis()-c.Offset.Milliseconds(), 0), 0)
}

// SteppedSince returns how far cluster time has jumped forward since t was allocated.
func (c *ClusterTime) SteppedSince(t Timestamp) (sum time.Duration) {
	for _, s := range c.Steps {
		if t < s.Bound {
			sum += s.By
		}
	}
	return sum
}

// End returns the time at which the TTL of l elapses: Lifetime.End plus the clock's forward jumps since
// its start. c may be nil.
func (c *ClusterTime) End(l Lifetime) Timestamp {
	if c == nil {
		return l.End()
	}
	return l.End() + MakeTimestamp(c.SteppedSince(l.Start).Milliseconds(), 0)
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
