package store

import (
	"context"
	"time"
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
