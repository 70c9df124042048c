package undo

import (
	"context"

	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/kv"
)

func (o *ordinary) findLifetimes(ctx context.Context, items []*item) (err *kv.Error) {
	var clock *kv.ClusterTime
	ended := map[kv.LeaseID]bool{0: false}
	for _, x := range items {
		life := x.old.life
		x.life = kv.Remaining{}
		if life.TTL != 0 && clock == nil {
			if clock, err = o.clock(ctx); err != nil {
				return err
			}
		}
		if life.TTL != 0 {
			x.life = clock.Remaining(life)
		}
		x.life.Lease = life.Lease
		over, known := ended[life.Lease]
		if known || x.life.Over {
			x.life.Over = x.life.Over || over
			continue
		}
		// Only the lookup of a key tells a user whether another user's lease has ended.
		if err := o.lookUp(ctx, x); err != nil {
			return err
		}
		if !x.life.Over || x.unleased() {
			ended[life.Lease] = x.life.Over
		}
	}
	return nil
}

func (o *ordinary) clock(ctx context.Context) (clock *kv.ClusterTime, err *kv.Error) {
	err = o.retry(ctx, func(ctx context.Context) (err *kv.Error) {
		clock, err = o.router.ClusterTime(ctx, o.Keyspace.Name)
		switch {
		case err != nil:
			return err
		case clock.Now == 0:
			return kv.Errorf(kv.Unavailable, "cluster time is not established yet, so expired keys cannot be recognized")
		}
		return nil
	})
	return clock, err
}

// lookUp asks a node for the lifetime of the old version.
func (o *ordinary) lookUp(ctx context.Context, x *item) *kv.Error {
	return o.retry(ctx, func(ctx context.Context) *kv.Error {
		life, err := lookup.Ask(ctx, o.router, x.key, kv.Timestamp(x.old.at), kv.Timestamp(x.oldUntil))
		if err == nil {
			x.life = life
		} else if err.Kind == kv.TooOld {
			return errIndexTooOld(kv.Timestamp(x.oldUntil))
		}
		return err
	})
}

func errIndexTooOld(at kv.Timestamp) *kv.Error {
	return kv.Errorf(kv.TooOld, "keyspace %s no longer retains the TTLs and leases of %v, so an undo could revive "+
		"expired keys: start the interval later, or restore a backup", kv.KeyspaceExpiry, at)
}
