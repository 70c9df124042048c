package undo

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/expiry/index/locator"
	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/kv"
)

// indexed is a range or hash keyspace of a cluster at version 12, which keeps lifetimes in the expiry index.
type indexed struct {
	*ordinary
	index *kv.Keyspace // nil until it is looked up, and zero if there is none
}

// findLifetimes looks up each item.
func (o *indexed) findLifetimes(ctx context.Context, items []*item) *kv.Error {
	err := o.findIndex(ctx)
	if err == nil && o.index.ID != 0 {
		err = inParallel(ctx, items, o.lookUp)
	}
	return cmp.Or(lookup.StillIndexed(ctx, o.router, o.Keyspace.Name), err)
}

// findIndex sets o.index. An index that is created later has no entries for the interval.
func (o *indexed) findIndex(ctx context.Context) *kv.Error {
	if o.index != nil {
		return nil
	}
	return o.retry(ctx, func(ctx context.Context) *kv.Error {
		index, err := lookup.IndexAt(ctx, o.router, kv.Timestamp(o.After))
		if err == nil {
			o.index = &index
		}
		return err
	})
}

const lookupsParallel = 8

// inParallel calls do for the items on a few goroutines, each of which stops at its first error.
func inParallel(ctx context.Context, items []*item, do func(context.Context, *item) *kv.Error) *kv.Error {
	errs := make([]*kv.Error, min(len(items), lookupsParallel))
	var group sync.WaitGroup
	for worker := range errs {
		group.Go(func() {
			for i := worker; i < len(items) && errs[worker] == nil; i += len(errs) {
				errs[worker] = do(ctx, items[i])
			}
		})
	}
	group.Wait()
	return cmp.Or(errs...)
}

// scanIndex visits each page of the index with its entries for the prefix.
func (o *indexed) scanIndex(ctx context.Context, at Point, visit func([]kv.Expiry) *kv.Error) *kv.Error {
	scanning, cancel := context.WithCancel(ctx)
	defer cancel()
	// The timeout applies to the wait for each page, and so is stopped while visit runs.
	idle := time.AfterFunc(o.Timeout, cancel)
	defer idle.Stop()
	for page, err := range lookup.Entries(scanning, o.router, kv.Timestamp(at)) {
		switch {
		case err == nil:
		case err.Kind == kv.TooOld:
			return errIndexTooOld(kv.Timestamp(at))
		case scanning.Err() != nil && ctx.Err() == nil:
			return kv.Errorf(kv.Timeout, "keyspace %s did not respond within %v", kv.KeyspaceExpiry, o.Timeout)
		default:
			return err
		}
		idle.Stop()
		entries := slices.DeleteFunc(page, func(e kv.Expiry) bool {
			return e.Key.Keyspace() != o.Keyspace.ID || !bytes.HasPrefix(o.Keyspace.UserKey(e.Key), o.Prefix)
		})
		if err := visit(entries); err != nil {
			return err
		}
		idle.Reset(o.Timeout)
	}
	return nil
}

func (o *indexed) unswept(ctx context.Context) (map[string]bool, *kv.Error) {
	return o.unsweptOf(ctx, o.endedLeases)
}

// endedLeases returns the keys whose value at the end of the interval has a lease that has ended by now.
func (o *indexed) endedLeases(ctx context.Context) (map[string]bool, *kv.Error) {
	if err := o.findIndex(ctx); err != nil || o.index.ID == 0 {
		return nil, err
	}
	ended, alive := map[string]bool{}, map[kv.LeaseID]bool{}
	err := o.scanIndex(ctx, o.Until, func(entries []kv.Expiry) *kv.Error {
		var items []*item
		for _, e := range entries {
			replaced := o.AllChanges && Point(e.Version) > o.After // the undo does not want this value back
			if e.Lease != 0 && !alive[e.Lease] && !replaced {
				items = append(items, &item{
					key: bytes.Clone(e.Key), old: version{at: Point(e.Version)}, oldUntil: o.Until,
				})
			}
		}
		if err := inParallel(ctx, items, o.lookUpIfCurrent); err != nil {
			return err
		}
		for _, x := range items {
			if x.unleased() {
				ended[string(x.key)] = true
			} else if !x.life.Over {
				alive[x.life.Lease] = true
			}
		}
		return nil
	})
	return ended, err
}

// lookUpIfCurrent is like lookUp, but skips a replaced version, whose entries the index keeps for a while.
func (o *indexed) lookUpIfCurrent(ctx context.Context, x *item) *kv.Error {
	q := kv.Scan{Span: spanOf([]*item{x}), Timestamp: kv.Timestamp(x.oldUntil), KeysOnly: true, Keys: 1}
	rows, _, err := o.page(ctx, q)
	if err != nil || len(rows) == 0 || Point(rows[0].Version) != x.old.at {
		return err
	}
	return o.lookUp(ctx, x)
}

// write is like ordinary.write, with index entries for the restored keys.
func (o *indexed) write(ctx context.Context, items []*item, checked Point) *kv.Error {
	q := o.reversal(items)
	expiring := locator.Expiring{ID: o.router.NewID(), Shard: locator.Home(items[0].key), AsOf: kv.Timestamp(checked)}
	for _, x := range items {
		if x.restores() {
			expiring.Add(x.key, x.life.Lifetime())
		}
	}
	q.Writes = append(q.Writes, expiring.Writes(*o.index)...)
	at, err := o.commit(ctx, q)
	if err != nil {
		return err
	}
	if moves := expiring.Refiled(*o.index, at); len(moves) > 0 {
		_, _ = o.commit(ctx, kv.Commit{Writes: moves}) // after a failure, the sweeper's full scan finds the entries
	}
	return nil
}

// compareLifetimes clears the field reverted where the old value has returned with another TTL or
// lease. A later write of the same bytes would otherwise pass for the undo's own.
func (o *indexed) compareLifetimes(ctx context.Context, items []*item, now Point) *kv.Error {
	var returned []*item
	for _, x := range items {
		if x.later == 1 && x.reverted && x.old.exists && !x.lapsed() {
			returned = append(returned, &item{key: x.key, old: x.newest, oldUntil: max(now, x.newest.at)})
		}
	}
	if len(returned) == 0 {
		return nil
	}
	if err := o.findLifetimes(ctx, returned); err != nil {
		return err
	}
	for _, y := range returned {
		x := find(items, y.key)
		x.reverted = sameLifetime(x.life, y.life)
	}
	return nil
}

// endErrorMax is how far the TTL of a restored key may end from the original one. The two are rounded
// separately, and may have been computed with different corrections of cluster time.
const endErrorMax = time.Second

func sameLifetime(a, b kv.Remaining) bool {
	apart := a.End.UnixMillis() - b.End.UnixMillis()
	return a.Over && b.Over || a.Lease == b.Lease && max(apart, -apart) <= endErrorMax.Milliseconds()
}
