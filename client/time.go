package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// AtTime reads the state at a wall-clock time. The state contains every write that was acknowledged
// more than a second before t, and every version whose timestamp is in the millisecond of t. If the
// cluster cannot guarantee the former, the read fails with the error of CheckTime. To read anyway,
// use At(kv.MakeTimestamp(t.UnixMilli(), 0).EndOfMillisecond()).
// A read at the present time waits until cluster time has reached t.
func AtTime(t time.Time) FixedBound {
	if t.UnixMilli() <= 0 {
		return FixedBound{err: kv.Errorf(kv.Invalid,
			"%v is before the earliest possible timestamp: use Strong to read the newest state", t)}
	}
	if t.UnixMilli() > (^Timestamp(0)).UnixMillis() { // it would wrap around to the past
		return FixedBound{err: kv.Errorf(kv.Future,
			"%v is after the latest possible timestamp: use Strong to read the newest state", t)}
	}
	return FixedBound{at: kv.MakeTimestamp(t.UnixMilli(), 0).EndOfMillisecond(), byTime: true}
}

// CheckTime returns nil if the cluster's timestamps were within a second of its wall clocks
// throughout the given period. For StaleBy and AtMostStale, check the period from the bound until
// now. CheckTime queries the core's leader. The error has the kind kv.Unavailable while cluster
// time is unverified, and kv.Invalid if it was unverified during the period.
func (c *Client) CheckTime(ctx context.Context, from, to time.Time) error {
	first := kv.MakeTimestamp(max(from.UnixMilli(), 0), 0)
	last := kv.MakeTimestamp(max(to.UnixMilli(), 0), 0)
	return typed(c.checkTime(ctx, first, last))
}

func (c *Client) checkTime(ctx context.Context, from, to Timestamp) *kv.Error {
	t, err := c.router.ClusterTime(ctx, c.keyspace)
	if err != nil {
		return err
	}
	return router.CheckTime(t, from, to)
}
