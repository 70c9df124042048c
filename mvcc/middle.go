package mvcc

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// MiddleKey returns the key that splits s most evenly by size and has at least one key before it.
// If there is no such key, middle is nil, and lone is the only key in s, or nil if s has no keys.
func (e *Engine) MiddleKey(s kv.Span) (middle, lone kv.Key, err error) {
	r, err := e.newBackgroundReader()
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	r.setBounds(spanBounds(kindData, s))
	return r.walkToMiddle()
}

func imbalance(before, total int64) int64 { return max(total-2*before, 2*before-total) }

// milestone is a key and the total size of all keys and values before it.
type milestone struct {
	key    kv.Key
	before int64
}

// walkToMiddle finds the middle key in one pass over the newest versions within the Reader's
// bounds. It records a milestone whenever the running total has grown by a few percent, so one of a
// few hundred milestones is close to the middle for any final total.
func (r *Reader) walkToMiddle() (middle, lone kv.Key, err error) {
	const growth = 32
	var stones []milestone
	var total, next int64
	for ok := r.it.First(); ok; ok = r.nextPrefix(r.it) {
		k, _, err := splitDataKey(r.it.Key())
		if err != nil {
			return nil, nil, err
		}
		if total >= next {
			stones = append(stones, milestone{slices.Clone(k), total})
			next = total + total/growth
		}
		value := r.it.LazyValue()
		total += int64(len(k) + value.Len())
	}
	if err := r.it.Error(); err != nil || len(stones) == 0 {
		return nil, nil, wrapError("finding the middle key of a partition", err)
	}
	if len(stones) == 1 {
		return nil, stones[0].key, nil
	}
	// The first milestone is the first key, and a split there would leave the lower half empty.
	return slices.MinFunc(stones[1:], func(a, b milestone) int {
		return cmp.Compare(imbalance(a.before, total), imbalance(b.before, total))
	}).key, nil, nil
}
