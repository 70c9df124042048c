package storetest

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

var errFixed = kv.Errorf(kv.Invalid, "nothing moves or splits in this cluster")

// Placement implements store.Placer. Like the first release, it returns no details.
func (f *Fake) Placement(ctx context.Context, keyspace string) (*kv.Topology, error) {
	return f.Topology(ctx, keyspace)
}

// Split implements store.Placer. It always fails.
func (*Fake) Split(context.Context, []byte) ([]kv.PartitionInfo, error) { return nil, errFixed }

// MoveReplica implements store.Placer. It always fails.
func (*Fake) MoveReplica(context.Context, kv.PartitionID, kv.NodeID, kv.NodeID) error {
	return errFixed
}

// SetDuty implements store.Placer. It always fails.
func (*Fake) SetDuty(context.Context, kv.NodeID, kv.Duty) error { return errFixed }

// Operators implements store.Placer. It returns no operators.
func (*Fake) Operators(context.Context) ([]kv.OperatorStatus, error) { return nil, nil }

// Events implements store.Placer. It returns no events.
func (*Fake) Events(context.Context, kv.EventsQuery) ([]kv.Event, error) { return nil, nil }
