package undo

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// settle brings each item to its outcome. The items are known to be unchanged up to checked.
//
// Every attempt reads the history and the lifetimes again. That also resolves a commit whose
// response was lost: if it succeeded, its keys are Done.
func (p *pass) settle(ctx context.Context, items []*item, checked Point) *kv.Error {
	for began, failures := time.Now(), 0; len(items) > 0; failures++ {
		var err *kv.Error
		if items, checked, err = p.sift(ctx, items, checked); err != nil {
			return err
		}
		if p.writes && len(items) > 0 {
			err = p.keys.write(ctx, items, checked)
		}
		switch {
		case err == nil:
			p.finish(items, func(*item) bool { return true })
			return nil
		case err.Kind == kv.Conflict && len(items) > 1: // busy writers could defeat a large commit every time
			half := len(items) / 2
			if err := p.settle(ctx, items[:half], checked); err != nil {
				return err
			}
			return p.settle(ctx, items[half:], checked)
		case !p.backOff(ctx, err, began, failures):
			return err
		}
	}
	return nil
}

// sift finishes the items that must not be written. It returns the others, and the Point up to
// which they are unchanged.
func (p *pass) sift(ctx context.Context, items []*item, checked Point) ([]*item, Point, *kv.Error) {
	// The history is read last, to leave other writers little time before the commit.
	restored := slices.DeleteFunc(slices.Clone(items), func(x *item) bool { return !x.old.exists })
	if err := p.keys.findLifetimes(ctx, restored); err != nil {
		return nil, 0, err
	}
	now, err := p.keys.now(ctx)
	if err == nil {
		err = countLater(ctx, p.keys, items, checked, now)
	}
	if err == nil && p.indexed != nil {
		err = p.indexed.compareLifetimes(ctx, items, now)
	}
	if err != nil {
		return nil, 0, err
	}
	return p.finish(items, func(x *item) bool { return x.later > 0 || x.lapsed() }), max(now, checked), nil
}

// countLater records the writes in (after, upTo] in their items. The current state would not do,
// because an absent key may have been created and deleted again.
func countLater(ctx context.Context, k keyspace, items []*item, after, upTo Point) *kv.Error {
	span := spanOf(items)
	return k.changes(ctx, &span, after, upTo, func(v version) {
		if x := find(items, v.key); x != nil {
			x.recordLater(1, v)
		}
	})
}

// finish reports the items that are final, and returns the others.
func (p *pass) finish(items []*item, final func(*item) bool) (rest []*item) {
	for _, x := range items {
		if !final(x) {
			rest = append(rest, x)
			continue
		}
		p.conclude(x.key, x.outcome())
	}
	return rest
}
