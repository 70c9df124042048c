package store

import "context"

// HotKeys returns each node's report of its busiest keys.
func (c *Client) HotKeys(ctx context.Context) (*Local, error) {
	l, err := c.client.Admin().HotKeys(ctx)
	return l, translate(nil, err)
}
