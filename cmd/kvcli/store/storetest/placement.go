package storetest

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

var errFixed = kv.Errorf(kv.Invalid, "nothing moves or splits in this cluster")

// Placement implements store.Placer, as the first release does: without details.
func (f *Fake) Placement(ctx context.Context, keyspace string) (*kv.Topology, error) {
	return f.Topology(ctx, keyspace)
}

// Split implements store.Placer: it is refused.
func (*Fake) Split(context.Context, []byte) ([]kv.PartitionInfo, error) { return nil, errFixed }

// MoveReplica implements store.Placer: it is refused.
func (*Fake) MoveReplica(context.Context, kv.PartitionID, kv.NodeID, kv.NodeID) error {
	return errFixed
}

// SetDuty implements store.Placer: it is refused.
func (*Fake) SetDuty(context.Context, kv.NodeID, kv.Duty) error { return errFixed }

// Operators implements store.Placer: there are none.
func (*Fake) Operators(context.Context) ([]kv.OperatorStatus, error) { return nil, nil }

// Events implements store.Placer: there are none.
func (*Fake) Events(context.Context, kv.EventsQuery) ([]kv.Event, error) { return nil, nil }
