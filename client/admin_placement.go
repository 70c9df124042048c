package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Split splits the partition that contains a key of the client's keyspace, so that the second half
// begins at the key. It returns both partitions in key order, once they have leaders. It does
// nothing if a partition already begins at the key.
func (a *Admin) Split(ctx context.Context, key []byte) ([]kv.PartitionInfo, error) {
	if err := checkKey(key); err != nil {
		return nil, typed(err)
	}
	p, err := a.ask(ctx, "", &kv.AdminRequest{Split: &kv.Split{Keyspace: a.client.keyspace, Key: key}})
	if err != nil {
		return nil, err
	}
	return p.Topology.Partitions, nil
}

// Drain makes a node transfer all its leaderships and accept no new replicas until Activate is
// called. It does not wait. The node is drained when its Left field in Status shows nothing
// remaining.
func (a *Admin) Drain(ctx context.Context, node kv.NodeID) error {
	return a.SetDuty(ctx, node, kv.DutyDrained)
}

// Decommission moves all replicas off a node and then removes the node permanently. It does not
// wait. Status shows the remaining work in the node's Left field, and finally the duty
// kv.DutyRemoved.
func (a *Admin) Decommission(ctx context.Context, node kv.NodeID) error {
	return a.SetDuty(ctx, node, kv.DutyLeaving)
}

// Activate reverses Drain, or a Decommission that has not finished.
func (a *Admin) Activate(ctx context.Context, node kv.NodeID) error {
	return a.SetDuty(ctx, node, kv.DutyActive)
}

// SetDuty sets a node's administrative state: active, drained, leaving or removed. kv.DutyRemoved
// declares an unresponsive node permanently lost, and cannot be undone.
func (a *Admin) SetDuty(ctx context.Context, node kv.NodeID, d kv.Duty) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{SetDuty: &kv.SetDuty{Node: node, Duty: d}})
	return err
}

// Placement is like Topology, and adds each partition's Detail: its load, its problems, and the
// reason for its placement. If the core has
// no leader, Placement returns the last known map, marked Stale, and a *StaleError.
func (a *Admin) Placement(ctx context.Context, keyspace string) (*kv.Topology, error) {
	return a.topologyOrStale(ctx, &kv.TopologyQuery{Keyspace: keyspace, Detail: true})
}

// Operators returns the moves and splits in progress, oldest first.
func (a *Admin) Operators(ctx context.Context) ([]kv.OperatorStatus, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Status: &kv.StatusQuery{Operators: true}})
	if err != nil {
		return nil, err
	}
	return p.Operators.Operators, nil
}

// Events returns the cluster's log of decisions and observations, oldest first. To follow the log,
// call it again with q.After set to the Seq of the last event.
func (a *Admin) Events(ctx context.Context, q kv.EventsQuery) ([]kv.Event, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Events: &q})
	if err != nil {
		return nil, err
	}
	return p.Events.Events, nil
}
