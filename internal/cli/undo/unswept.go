package undo

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// unswept returns the keys that the interval may have lost by ending their leases. Their leaders delete such
// keys some time later, so the changes of the interval need not show them. Nothing records when a lease
// ended, so the result includes the leases that ended after the interval.
func (o *ordinary) unswept(ctx context.Context) (map[string]bool, *kv.Error) {
	return o.unsweptOf(ctx, o.endedLeases)
}

// unsweptOf leaves out the keys from find that a writer has replaced since the interval.
func (o *ordinary) unsweptOf(
	ctx context.Context, find func(context.Context) (map[string]bool, *kv.Error),
) (map[string]bool, *kv.Error) {
	// The scan can take longer than the timeout that retry gives to one request.
	ended, err := find(ctx)
	for began, failures := time.Now(), 0; err != nil && o.backOff(ctx, err, began, failures); failures++ {
		ended, err = find(ctx)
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
	ended := map[string]bool{}
	for _, rest := range o.spans() {
		for !rest.IsEmpty() {
			rows, end, err := o.page(ctx, kv.Scan{Span: rest, Timestamp: kv.Timestamp(o.Until), KeysOnly: true})
			if err != nil {
				return nil, err
			}
			var items []*item
			for i := range rows {
				v := rowVersion(&rows[i])
				replaced := o.AllChanges && v.at > o.After // the undo does not want this value back
				if v.life.Lease != 0 && !replaced {
					items = append(items, &item{key: v.key, old: v, oldUntil: o.Until})
				}
			}
			if err := o.findLifetimes(ctx, items); err != nil {
				return nil, err
			}
			for _, x := range items {
				if x.unleased() {
					ended[string(x.key)] = true
				}
			}
			rest.Start = end
		}
	}
	return ended, nil
}
