package undo

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// unswept returns the keys that the interval may have lost by ending their leases. The sweeper deletes such
// keys some time later, so the changes of the interval need not show them. Nothing records when a lease
// ended, so the result includes the leases that ended after the interval.
func (o *ordinary) unswept(ctx context.Context) (map[string]bool, *kv.Error) {
	// The scan can take longer than the timeout that retry gives to one request.
	ended, err := o.endedLeases(ctx)
	for began, failures := time.Now(), 0; err != nil && o.backOff(ctx, err, began, failures); failures++ {
		ended, err = o.endedLeases(ctx)
	}
	if err != nil && err.Kind == kv.TooOld { // if the values are gone too, that is the error to report
		_, _, lacking := o.before(ctx, o.spans()[0], 1)
		err = cmp.Or(lacking, err)
	}
	if err != nil || len(ended) == 0 {
		return nil, err
	}
	now, err := o.now(ctx)
	if err != nil {
		return nil, err
	}
	keys := slices.Sorted(maps.Keys(ended))
	span := kv.Span{Start: kv.Key(keys[0]), End: kv.Key(keys[len(keys)-1]).Next()}
	deleted := map[string]bool{}
	err = o.changes(ctx, &span, o.Until, now, func(v version) {
		switch key := string(v.key); {
		case !ended[key], deleted[key]:
		case v.exists: // a writer has replaced the value, so the lease did not take it
			delete(ended, key)
		default:
			deleted[key] = true
		}
	})
	return ended, err
}

// endedLeases returns the keys whose value at the end of the interval has a lease that has ended by now.
func (o *ordinary) endedLeases(ctx context.Context) (map[string]bool, *kv.Error) {
	if err := o.findIndex(ctx); err != nil || o.index.ID == 0 {
		return nil, err
	}
	ended, alive := map[string]bool{}, map[kv.LeaseID]bool{}
	err := o.scanIndex(ctx, o.Until, func(entries []kv.Expiry, _ int) *kv.Error {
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
func (o *ordinary) lookUpIfCurrent(ctx context.Context, x *item) *kv.Error {
	q := kv.Scan{Span: spanOf([]*item{x}), Timestamp: kv.Timestamp(x.oldUntil), KeysOnly: true, Keys: 1}
	rows, _, err := o.page(ctx, q)
	if err != nil || len(rows) == 0 || Point(rows[0].Version) != x.old.at {
		return err
	}
	return o.lookUp(ctx, x)
}
