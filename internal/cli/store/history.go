package store

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Historian imports the history of another store into a revisioned keyspace.
type Historian interface {
	// History returns the keyspace's current revision, with State set to the keyspace's state.
	History(ctx context.Context) (*kv.RevisedAnswer, error)
	// ImportHistory writes one page, whose keys are user keys. Any page except the last may be
	// resent, whatever its outcome.
	ImportHistory(ctx context.Context, page *kv.Import) error
}

// History returns the revisioned keyspace's current revision and whether it is being imported.
func (c *Client) History(ctx context.Context) (*kv.RevisedAnswer, error) {
	a, err := c.client.Admin().History(ctx)
	return a, translate(nil, err)
}

// ImportHistory writes one page of another store's history into the revisioned keyspace.
func (c *Client) ImportHistory(ctx context.Context, page *kv.Import) error {
	return translate(nil, c.client.Admin().ImportHistory(ctx, page))
}
