package store

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// EtcdAuthKeeper is implemented by Stores that keep the users and roles of etcd's Auth API.
type EtcdAuthKeeper interface {
	EtcdAuth(ctx context.Context, keyspace string) (*kv.EtcdAuth, error)
	SetEtcdAuth(ctx context.Context, keyspace string, auth *kv.EtcdAuth) error
}

// EtcdAuth returns the etcd users and roles of a revisioned keyspace.
func (c *Client) EtcdAuth(ctx context.Context, keyspace string) (*kv.EtcdAuth, error) {
	auth, err := c.client.Admin().EtcdAuth(ctx, keyspace)
	return auth, translate(nil, err)
}

// SetEtcdAuth replaces the etcd users and roles of a revisioned keyspace.
func (c *Client) SetEtcdAuth(ctx context.Context, keyspace string, auth *kv.EtcdAuth) error {
	return translate(nil, c.client.Admin().SetEtcdAuth(ctx, keyspace, auth))
}
