package client

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// lostTo returns the cause of a lease's context that has ended because a request failed.
func lostTo(refusal *kv.Error) error { return fmt.Errorf("%w: %w", ErrLeaseLost, typed(refusal)) }

// hold marks the turn as acquired for as long as held lasts, and calls lose if it ends in the cluster.
// Renewals do not reveal that, because the lease survives if only the key is deleted, as by a release
// through the HTTP API, or if the user loses the grant for it.
func (t *lockWaiter) hold(held context.Context, lose func(cause error)) {
	t.held = held
	ttl := t.lease.TTL()
	t.shared.leases.start(func() {
		for permitted := time.Now(); t.shared.router.Wait(held, ttl/3); {
			switch err := t.check(held); {
			case held.Err() != nil:
				return
			// An outage says nothing about the key, and is left to the lease's own deadline.
			case err == nil || err.Kind != kv.NoLease && err.Kind != kv.Denied:
				permitted = time.Now()
			case err.Kind == kv.NoLease:
				lose(ErrLeaseLost)
			case time.Since(permitted) >= ttl: // a shorter denial may be the rotation of a token
				t.lease.lose(lostTo(err)) // the key cannot be deleted, so it must expire
			}
		}
	})
}

// finish cancels the holder's context with stop, and calls release. It returns ErrLeaseLost if the turn
// had ended before the first call of finish. It reads the key to find out, because a deletion that was
// retried cannot tell who deleted it.
func (t *lockWaiter) finish(ctx context.Context, stop func(cause error), release func(context.Context) error) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	var unverified error
	t.finishing.Do(func() {
		// The local check must precede stop, which would make it fail. stop in turn precedes the
		// release, so that the holder's context ends before another process can take over.
		err := t.checkLocally()
		stop(nil)
		if err == nil {
			err = t.checkInCluster(ctx)
		}
		switch {
		case err == nil || context.Cause(t.held) == ErrClosed:
		case err.Kind == kv.NoLease:
			t.loss = typed(err)
		default:
			unverified = typed(err)
		}
	})
	return cmp.Or(t.loss, release(ctx), unverified)
}
