package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file keeps names from the first release for backward compatibility.

// Call tracks a request across its retries.
//
// Deprecated: Use ClientCall.
type Call = ClientCall

// Place is a copy of the map's entry for one partition.
//
// Deprecated: Use routing.Location.
type Place struct {
	Descriptor *kv.Descriptor
	Leader     kv.NodeID
	Term       kv.Term
}

// Place returns the partition that contains a full key, with its presumed leader.
//
// Deprecated: Use Locate.
func (r *Router) Place(ctx context.Context, key kv.Key) (Place, *kv.Error) {
	l, err := r.Locate(ctx, key)
	return Place{l.Descriptor, l.Leader, l.Term}, err
}

// Heard returns the newest timestamp received from any node, and when it arrived.
//
// Deprecated: Use Observed.
func (r *Router) Heard() (kv.Timestamp, time.Time) { return r.Observed() }
