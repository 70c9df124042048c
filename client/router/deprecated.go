package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// These are names of the first release, kept for the programs that use them.

// Call is one request through all its copies.
//
// Deprecated: Use ClientCall.
type Call = ClientCall

// Place is a copy of what the map says of one partition.
//
// Deprecated: Use session.Location.
type Place struct {
	Descriptor *kv.Descriptor
	Leader     kv.NodeID
	Term       kv.Term
}

// Place is where a full key lives and who is believed to lead there.
//
// Deprecated: Use Locate.
func (r *Router) Place(ctx context.Context, key kv.Key) (Place, *kv.Error) {
	l, err := r.Locate(ctx, key)
	return Place{l.Descriptor, l.Leader, l.Term}, err
}

// Heard is the newest timestamp that came from any node, and when it came.
//
// Deprecated: Use Observed.
func (r *Router) Heard() (kv.Timestamp, time.Time) { return r.Observed() }
