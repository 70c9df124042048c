package mvcc

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// MiddleKey is the key of a span that parts its bytes most evenly, with at least one key before it. If there is none, lone is the
// only key that the span has, or nil.
func (e *Engine) MiddleKey(s kv.Span) (middle, lone kv.Key, err error) {
	r, err := e.NewReader()
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	lo, hi := spanBounds(kindData, s)
	cut, err := e.middleTable(lo, hi)
	if err != nil {
		return nil, nil, err
	}
	if r.setBounds(lo, hi); cut != nil && r.it.SeekLT(cut) && r.it.Next() {
		k, _, err := splitDataKey(r.it.Key())
		return slices.Clone(k), nil, err
	}
	return r.walkToMiddle()
}

// middleTable is where a table begins near the middle of [lo, hi), nil if none does: a large span need not be read.
func (e *Engine) middleTable(lo, hi []byte) (cut []byte, err error) {
	pieces, _, err := e.pieces(lo, hi)
	var total, before int64
	for i := range pieces {
		total += int64(pieces[i].disk)
	}
	if err != nil || total < 2*int64(e.opts.MemTableBytes) { // what is not flushed would count
		return nil, err
	}
	best := total / 4 // by which the halves may differ
	for i := range pieces {
		if d := imbalance(before, total); d < best {
			cut, best = pieces[i].lo, d
		}
		before += int64(pieces[i].disk)
	}
	return cut, nil
}

func imbalance(before, total int64) int64 { return max(total-2*before, 2*before-total) }

// milestone is a key, with the bytes of all before it.
type milestone struct {
	key    kv.Key
	before int64
}

// walkToMiddle goes once over the newest versions within the reader's bounds. It notes a key whenever the bytes have grown by
// a few percent, so that one of a few hundred is near the middle, wherever the end turns out to be.
func (r *Reader) walkToMiddle() (middle, lone kv.Key, err error) {
	const growth = 32
	var stones []milestone
	var total, next int64
	for ok := r.it.First(); ok; ok = r.it.NextPrefix() {
		k, _, err := splitDataKey(r.it.Key())
		if err != nil {
			return nil, nil, err
		}
		if total >= next {
			stones, next = append(stones, milestone{slices.Clone(k), total}), total+total/growth
		}
		value := r.it.LazyValue()
		total += int64(len(k) + value.Len())
	}
	if err := r.it.Error(); err != nil || len(stones) == 0 {
		return nil, nil, wrapError("looking for the middle of a partition", err)
	}
	if len(stones) == 1 {
		return nil, stones[0].key, nil
	}
	return slices.MinFunc(stones[1:], func(a, b milestone) int {
		return cmp.Compare(imbalance(a.before, total), imbalance(b.before, total))
	}).key, nil, nil
}
