package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Split cuts the partition that holds a key of the client's keyspace in two, so that the second one begins at the key. It returns
// the partitions on both sides of the cut, in key order, once they have leaders. If one begins there already, nothing is done.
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

// Drain has a node hand over all that it leads, and take no new replicas, until Activate. It does not wait: the node is drained
// when Status shows nothing Left of it.
func (a *Admin) Drain(ctx context.Context, node kv.NodeID) error {
	return a.SetDuty(ctx, node, kv.DutyDrained)
}

// Decommission has all replicas of a node move away, and then the node removed for ever. It does not wait: Status shows what
// is Left, and at last kv.DutyRemoved.
func (a *Admin) Decommission(ctx context.Context, node kv.NodeID) error {
	return a.SetDuty(ctx, node, kv.DutyLeaving)
}

// Activate undoes Drain, and a Decommission that has not ended.
func (a *Admin) Activate(ctx context.Context, node kv.NodeID) error {
	return a.SetDuty(ctx, node, kv.DutyActive)
}

// SetDuty gives a node any duty. kv.DutyRemoved declares a node that does not answer to be lost for good, and cannot be undone.
func (a *Admin) SetDuty(ctx context.Context, node kv.NodeID, d kv.Duty) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{SetDuty: &kv.SetDuty{Node: node, Duty: d}})
	return err
}

// Placement is Topology with the Detail of each partition: its load, its trouble, and why it is where it is. That is nil
// if a node of the first release has answered. Without a leader of the core it returns the last
// known map, marked Stale, and a *StaleError.
func (a *Admin) Placement(ctx context.Context, keyspace string) (*kv.Topology, error) {
	return a.topologyOrStale(ctx, &kv.TopologyQuery{Keyspace: keyspace, Detail: true})
}

// Operators is the moves and splits that are under way, the oldest first.
func (a *Admin) Operators(ctx context.Context) ([]kv.OperatorStatus, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Status: &kv.StatusQuery{Operators: true}})
	if err != nil {
		return nil, err
	}
	return p.Operators.Operators, nil
}

// Events is what the cluster has decided and seen, the oldest first. To follow them, ask again After the last one's Seq.
func (a *Admin) Events(ctx context.Context, q kv.EventsQuery) ([]kv.Event, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Events: &q})
	if err != nil {
		return nil, err
	}
	return p.Events.Events, nil
}
