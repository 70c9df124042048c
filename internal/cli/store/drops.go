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

// ForceDrop deletes a dropped keyspace without waiting for its remaining transactions.
func (c *Client) ForceDrop(ctx context.Context, name string) error {
	return translate(nil, c.client.Admin().ForceDrop(ctx, name))
}

// LostWrites returns the page after the given sequence number of the writes whose outcome was lost
// in a forced drop.
func (c *Client) LostWrites(ctx context.Context, after uint64) ([]kv.LostWrite, error) {
	page, err := c.client.Admin().LostWrites(ctx, after)
	return page, translate(nil, err)
}

// DismissLostWrites deletes the saved lost writes up to and including the given sequence number.
func (c *Client) DismissLostWrites(ctx context.Context, through uint64) error {
	return translate(nil, c.client.Admin().DismissLostWrites(ctx, through))
}
