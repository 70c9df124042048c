package store

import (
	"context"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// User is a user with its grants.
type User = client.User

// Policy manages users, their permissions, and keyspace quotas.
type Policy interface {
	// ChangeUser applies a change. It returns the updated user and the nodes that have not
	// confirmed the change.
	ChangeUser(ctx context.Context, c kv.UserChange) (User, []kv.NodeID, error)
	NewToken(ctx context.Context, name string) (string, error)
	Users(ctx context.Context) ([]User, error)
	SetQuota(ctx context.Context, keyspace string, bytesMax int64) error
	Quotas(ctx context.Context) ([]kv.Quota, error)
}

// ChangeUser applies a change to a user. It returns the updated user and the nodes that have not
// confirmed the change.
func (c *Client) ChangeUser(ctx context.Context, change kv.UserChange) (User, []kv.NodeID, error) {
	u, behind, err := c.client.Admin().ChangeUser(ctx, change)
	return u, behind, translate(nil, err)
}

// NewToken creates an additional authentication token for a user.
func (c *Client) NewToken(ctx context.Context, name string) (string, error) {
	token, err := c.client.Admin().NewToken(ctx, name)
	return token, translate(nil, err)
}

// Users returns all users, sorted by name.
func (c *Client) Users(ctx context.Context) ([]User, error) {
	all, err := c.client.Admin().Users(ctx)
	return all, translate(nil, err)
}

// SetQuota limits the size of a keyspace in bytes. 0 removes the limit.
func (c *Client) SetQuota(ctx context.Context, keyspace string, bytesMax int64) error {
	return translate(nil, c.client.Admin().SetQuota(ctx, keyspace, bytesMax))
}

// Quotas returns the usage of the keyspaces that have a quota.
func (c *Client) Quotas(ctx context.Context) ([]kv.Quota, error) {
	all, err := c.client.Admin().Quotas(ctx)
	return all, translate(nil, err)
}

// Compactor is implemented by Stores that support automatic compaction.
type Compactor interface {
	SetAutoCompaction(ctx context.Context, keyspace string, keep kv.AutoCompaction) error
	AutoCompactions(ctx context.Context) ([]kv.KeyspaceCompaction, error)
}

// SetAutoCompaction sets how much history automatic compaction keeps in a revisioned keyspace.
func (c *Client) SetAutoCompaction(ctx context.Context, keyspace string, keep kv.AutoCompaction) error {
	return translate(nil, c.client.Admin().SetAutoCompaction(ctx, keyspace, keep))
}

// AutoCompactions returns the keyspaces with automatic compaction.
func (c *Client) AutoCompactions(ctx context.Context) ([]kv.KeyspaceCompaction, error) {
	all, err := c.client.Admin().AutoCompactions(ctx)
	return all, translate(nil, err)
}
