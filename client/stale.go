package client

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// StaleError accompanies a result of Admin.Status, Nodes, Partitions or Placement that does not
// come from the core's leader. The result is the nodes' last known state.
//
// These calls return it as soon as the nodes show that the core has no majority. If the context's
// deadline is more than ten seconds away, they instead wait for a leader until shortly before the
// deadline.
type StaleError struct {
	Age   time.Duration // time since the core's leader last confirmed the result; 0 if unknown
	cause *kv.Error
}

// Error implements the error interface.
func (e *StaleError) Error() string { return e.Unwrap().Error() }

// Unwrap returns an *Error that matches ErrUnavailable and context.DeadlineExceeded, like the error
// of any call that gives up waiting for a leader.
func (e *StaleError) Unwrap() error { return &Error{cause: e.cause} }

// outageCheckEvery is how long to wait for the core's leader before checking with the nodes whether
// the core can have a majority. It is also the interval between such checks.
const outageCheckEvery = 250 * time.Millisecond

// askCore sends a request to the core's leader. If there is no leader, it returns an outage built
// from the nodes' reports instead.
func (a *Admin) askCore(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, *outage, error) {
	left := kv.RequestTimeoutDefault
	if end, ok := ctx.Deadline(); ok {
		left = time.Until(end)
	}
	// The request ends before ctx does, which leaves time for the last survey below.
	soon, cancel := context.WithTimeout(ctx, max(left/2, left-2*nodeQueryTimeout))
	var found *outage
	var checking sync.WaitGroup
	if left <= kv.RequestTimeoutDefault {
		checking.Go(func() {
			for a.client.router.Wait(soon, outageCheckEvery) {
				// An interrupted survey may lack nodes that would have responded.
				if x := a.survey(soon, &kv.NodeQuery{}, true); x != nil && soon.Err() == nil && x.certain() {
					found = x
					cancel()
				}
			}
		})
	}
	p, err := a.ask(soon, "", q)
	cancel()
	checking.Wait()
	if err == nil || ctx.Err() != nil {
		return p, nil, err
	}
	if k := kv.KindOf(err); found == nil && (k == kv.Unavailable || k == kv.Timeout || k == kv.NotLeader) {
		found = a.survey(ctx, &kv.NodeQuery{}, true)
	}
	return nil, found, err
}

// topologyOrStale returns the map from the core's leader, or a stale one and a *StaleError.
func (a *Admin) topologyOrStale(ctx context.Context, q *kv.TopologyQuery) (*kv.Topology, error) {
	p, x, err := a.askCore(ctx, &kv.AdminRequest{Topology: q})
	switch {
	case x != nil:
		return x.topology(q.Keyspace), x.err()
	case err != nil:
		return nil, err
	}
	return p.Topology, nil
}
