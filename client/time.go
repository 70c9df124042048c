package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// AtTime reads the state at a time of day. The state contains every write that was acknowledged more
// than a second before t. Where the cluster cannot guarantee that, the read fails with the error of
// CheckTime; At(kv.MakeTimestamp(t.UnixMilli(), 0)) reads regardless.
func AtTime(t time.Time) FixedBound {
	if t.UnixMilli() <= 0 {
		return FixedBound{err: kv.Errorf(kv.Invalid, "%v is before all timestamps: Strong reads the newest state", t)}
	}
	return FixedBound{at: kv.MakeTimestamp(t.UnixMilli(), 0), byTime: true}
}

// CheckTime returns nil if the timestamps from one time of day to another were within a second of
// the cluster's wall clocks. For StaleBy and AtMostStale that is the period from the bound until
// now. It asks the core's leader. The error has the kind kv.Unavailable while cluster time is not
// verified, and kv.Invalid if it was not in that period.
func (c *Client) CheckTime(ctx context.Context, from, to time.Time) error {
	return typed(c.checkTime(ctx, kv.MakeTimestamp(max(from.UnixMilli(), 0), 0), kv.MakeTimestamp(max(to.UnixMilli(), 0), 0)))
}

func (c *Client) checkTime(ctx context.Context, from, to Timestamp) *kv.Error {
	t, err := c.router.ClusterTime(ctx, c.keyspace)
	switch {
	case err != nil:
		return err
	case t == nil:
		return kv.Errorf(kv.Unavailable, "the core's leader runs a release that does not verify cluster time: upgrade it, or read at a version")
	case !t.Verified:
		return kv.Errorf(kv.Unavailable, "cluster time is not verified, because of wrong clocks, an upgrade or a recovery: see kvcli status, or read at a version")
	case !t.Verifies(from, to):
		return kv.Errorf(kv.Invalid, "cluster time was not verified at that time, because of wrong clocks, an upgrade or a recovery: choose another time, or read at a version")
	}
	return nil
}

// heardLate returns how much of its age a timestamp had when it arrived, beyond what the bound on
// reads by time allows for. An idle node draws only once a second. The client's wall clock is the
// only evidence, and is ignored if it suggests more than such a node explains.
func extraAge(heard Timestamp, when time.Time) time.Duration {
	const allowed, plausible = 250 * time.Millisecond, 2 * time.Second
	if age := when.Sub(time.UnixMilli(heard.UnixMillis())); age > allowed && age <= plausible {
		return age - allowed
	}
	return 0
}
