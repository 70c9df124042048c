package store

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Batcher is a Store that writes many keys in one commit.
type Batcher interface {
	// PutMany sets the keys atomically.
	PutMany(ctx context.Context, rows []Row) error
	// Partitioner returns a function that gives the partition of a key as the store last knew it, or 0.
	// The function does not wait for the cluster.
	Partitioner(ctx context.Context) func(key []byte) kv.PartitionID
}

// Row is one write of PutMany.
type Row struct {
	Key, Value []byte
	TTL        time.Duration // 0 if the key does not expire
}

// PutMany implements Batcher.
func (c *Client) PutMany(ctx context.Context, rows []Row) error {
	_, err := c.client.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for _, r := range rows {
			if r.TTL == 0 {
				tx.Put(r.Key, r.Value)
			} else {
				tx.Put(r.Key, r.Value, client.WithTTL(r.TTL))
			}
		}
		return nil
	})
	return translate(nil, err)
}

// Partitioner implements Batcher.
func (c *Client) Partitioner(ctx context.Context) func(key []byte) kv.PartitionID {
	r := c.Router()
	ks, _ := r.Keyspace(ctx, c.Keyspace()) // if this fails, no partition is known, and the writes report why
	return func(key []byte) kv.PartitionID {
		p, _ := r.Lookup(ks.FullKey(key))
		return p
	}
}
