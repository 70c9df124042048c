package store

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// TimeChecker is implemented by Stores that can check whether reads by wall-clock time are
// accurate.
type TimeChecker interface {
	// CheckTime returns an error unless the timestamps in the period were close to wall-clock time.
	CheckTime(ctx context.Context, from, to time.Time) error
}

// CheckTime returns an error unless the cluster's timestamps in the period were close to wall-clock
// time.
func (c *Client) CheckTime(ctx context.Context, from, to time.Time) error {
	return translate(nil, c.client.CheckTime(ctx, from, to))
}

// CheckRecordedTime is like CheckTime, but asks the nearest replica of the core instead of its leader,
// if the cluster allows that.
func CheckRecordedTime(ctx context.Context, s TimeChecker, from, to time.Time) error {
	if c, ok := s.(*Client); ok {
		if t := c.Router().RecordedTime(ctx, c.Keyspace()); t != nil {
			if err := router.CheckTime(t, timestampAt(from), timestampAt(to)); err != nil {
				return err
			}
			return nil
		}
	}
	return s.CheckTime(ctx, from, to)
}

func timestampAt(t time.Time) kv.Timestamp { return kv.MakeTimestamp(max(t.UnixMilli(), 0), 0) }

// Distance returns the time to add to a timeout for each round trip to or within the cluster.
func Distance(s Store) time.Duration {
	if c, ok := s.(*Client); ok {
		return c.Router().Distance()
	}
	return 0
}
