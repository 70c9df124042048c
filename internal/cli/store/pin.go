package store

import (
	"context"
	"time"
)

// Keyspace returns the name of the client's keyspace, which may come from the target.
func (c *Client) Keyspace() string { return c.client.Keyspace() }

// refreshTimeout is short because an import must be able to start during an outage, and wait it out.
const refreshTimeout = 2 * time.Second

// Pin binds s to the keyspace that has its name now. Calls on the result fail with kv.NotFound after
// that keyspace is dropped, even if the name is reused. Only a Client can be bound.
func Pin(ctx context.Context, s Store) (Store, error) {
	c, ok := s.(*Client)
	if !ok {
		return s, nil
	}
	soon, cancel := context.WithTimeout(ctx, refreshTimeout+2*Distance(s))
	defer cancel()
	_ = c.Router().Refresh(soon, c.Keyspace()) // a stale ID only makes the calls fail
	ks, err := c.Router().Keyspace(ctx, c.Keyspace())
	if err != nil {
		return nil, err
	}
	return &Client{client: c.client.Pinned(ks.ID)}, nil
}
