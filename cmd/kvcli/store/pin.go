package store

import (
	"context"
)

// Keyspace returns the name of the client's keyspace, which may come from the target.
func (c *Client) Keyspace() string { return c.client.Keyspace() }

// Pin binds s to the keyspace that has its name now. Calls on the result fail with kv.NotFound after
// that keyspace is dropped, even if the name is reused. Only a Client can be bound.
func Pin(ctx context.Context, s Store) (Store, error) {
	c, ok := s.(*Client)
	if !ok {
		return s, nil
	}
	id, err := c.client.KeyspaceID(ctx)
	if err != nil {
		return nil, translate(nil, err)
	}
	return &Client{client: c.client.Pinned(id)}, nil
}
