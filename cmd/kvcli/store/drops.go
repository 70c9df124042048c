package store

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Drops manages blocked keyspace drops and the writes lost by forced drops. Client implements it,
// but other Stores need not.
type Drops interface {
	ForceDrop(ctx context.Context, name string) error
	// LostWrites returns the page of writes after the sequence number after. An empty page marks
	// the end.
	LostWrites(ctx context.Context, after uint64) ([]kv.LostWrite, error)
	DismissLostWrites(ctx context.Context, through uint64) error
}

// ForceDrop implements Drops.
func (c *Client) ForceDrop(ctx context.Context, name string) error {
	return translate(nil, c.client.Admin().ForceDrop(ctx, name))
}

// LostWrites implements Drops.
func (c *Client) LostWrites(ctx context.Context, after uint64) ([]kv.LostWrite, error) {
	page, err := c.client.Admin().LostWrites(ctx, after)
	return page, translate(nil, err)
}

// DismissLostWrites implements Drops.
func (c *Client) DismissLostWrites(ctx context.Context, through uint64) error {
	return translate(nil, c.client.Admin().DismissLostWrites(ctx, through))
}
