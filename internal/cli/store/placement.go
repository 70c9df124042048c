package store

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Placer inspects and changes the placement of partitions.
type Placer interface {
	// Placement is like Topology, but includes each partition's Detail if the cluster reports it.
	Placement(ctx context.Context, keyspace string) (*kv.Topology, error)
	// Split splits a partition at key and returns the partitions on both sides.
	Split(ctx context.Context, key []byte) ([]kv.PartitionInfo, error)
	MoveReplica(ctx context.Context, p kv.PartitionID, from, to kv.NodeID) error
	SetDuty(ctx context.Context, n kv.NodeID, d kv.Duty) error
	Operators(ctx context.Context) ([]kv.OperatorStatus, error)
	Events(ctx context.Context, q kv.EventsQuery) ([]kv.Event, error)
}

// Placement is like Topology, and adds each partition's load and problems if the cluster reports
// them.
func (c *Client) Placement(ctx context.Context, keyspace string) (*kv.Topology, error) {
	t, err := c.client.Admin().Placement(ctx, keyspace)
	return t, translate(nil, err)
}

// Split splits a partition at key and returns the partitions on both sides.
func (c *Client) Split(ctx context.Context, key []byte) ([]kv.PartitionInfo, error) {
	sides, err := c.client.Admin().Split(ctx, key)
	return sides, translate(nil, err)
}

// MoveReplica moves a partition's replica from one node to another.
func (c *Client) MoveReplica(ctx context.Context, p kv.PartitionID, from, to kv.NodeID) error {
	return translate(nil, c.client.Admin().ChangeReplicas(ctx, p, to, from))
}

// SetDuty sets a node's administrative state: active, drained, leaving or removed.
func (c *Client) SetDuty(ctx context.Context, n kv.NodeID, d kv.Duty) error {
	return translate(nil, c.client.Admin().SetDuty(ctx, n, d))
}

// Operators returns the moves and splits in progress, oldest first.
func (c *Client) Operators(ctx context.Context) ([]kv.OperatorStatus, error) {
	all, err := c.client.Admin().Operators(ctx)
	return all, translate(nil, err)
}

// Events returns the entries of the cluster's event log that match q, oldest first.
func (c *Client) Events(ctx context.Context, q kv.EventsQuery) ([]kv.Event, error) {
	all, err := c.client.Admin().Events(ctx, q)
	return all, translate(nil, err)
}

// Merge merges the partition that begins at key with the one before it, and returns the result.
func (c *Client) Merge(ctx context.Context, key []byte) (kv.PartitionInfo, error) {
	p, err := c.client.Admin().Merge(ctx, key)
	return p, translate(nil, err)
}
