package store

import (
	"context"
	"time"
)

// TimeChecker is a Store that knows whether reads by time are exact.
type TimeChecker interface {
	// CheckTime returns an error unless the timestamps of a period were close to the time of day.
	CheckTime(ctx context.Context, from, to time.Time) error
}

// CheckTime implements TimeChecker.
func (c *Client) CheckTime(ctx context.Context, from, to time.Time) error {
	return translate(nil, c.client.CheckTime(ctx, from, to))
}
