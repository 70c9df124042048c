package client

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
)

// overlayDegree is the degree of the B-tree. It is small so that an insertion moves few items.
const overlayDegree = 16

// buffered is the net effect of a transaction's writes to one key. It is immutable, because open
// scans hold references to it.
type buffered struct {
	key    []byte
	kind   kv.WriteKind
	value  []byte    // the value, if kind is WritePut
	delta  int64     // the amount to add, if kind is WriteAdd
	expect kv.Expect // condition on the state before the transaction
	life   kv.LifeChange
}

// over applies the write to the stored value base and returns what the transaction sees. found
// tells whether the store has the key.
func (b *buffered) over(base []byte, found bool) (value []byte, there bool, err *kv.Error) {
	switch b.kind {
	case kv.WritePut:
		return b.value, true, nil
	case kv.WriteAdd:
		sum, err := addTo(b.key, base, found, b.delta)
		return sum, true, err
	}
	return nil, false, nil
}

// addTo adds delta to a decimal integer, following the same rules as the nodes.
func addTo(key, base []byte, found bool, delta int64) ([]byte, *kv.Error) {
	n := int64(0)
	if found {
		var bad error
		n, bad = strconv.ParseInt(string(base), 10, 64)
		if bad != nil {
			return nil, kv.Errorf(kv.Invalid, "key %s: cannot add to a value that is not a 64-bit decimal integer", keytext.Key(key))
		}
	}
	if overflows(n, delta) {
		return nil, kv.Errorf(kv.Invalid, "key %s: %d + %d overflows 64 bits", keytext.Key(key), n, delta)
	}
	return strconv.AppendInt(nil, n+delta, 10), nil
}

func overflows(a, b int64) bool {
	return b > 0 && a > math.MaxInt64-b || b < 0 && a < math.MinInt64-b
}

// overlay holds a transaction's uncommitted writes in one keyspace, by user key.
type overlay struct {
	writes *btree.BTreeG[*buffered] // nil until the first write
	// cleared holds the ranges deleted by DeleteRange. A later write takes precedence over them. A
	// later Add becomes a Put there, because its result is known.
	// Fences are exempt, although the ranges contain them.
	cleared spans.Set
	fences  *btree.BTreeG[fence] // nil until the first call of Tx.Fence
	// unswept has the writes that no deleted range has covered since they were made, so that
	// overlapping ranges visit each write once. It is nil until a range is deleted.
	unswept *btree.BTreeG[*buffered]
	bytes   int // total size of the keys and values in writes
}

// fence is a key passed to Tx.Fence, with the highest token that has passed in this transaction.
type fence struct {
	key    []byte
	passed uint64
}

func newWrites() *btree.BTreeG[*buffered] {
	return btree.NewG(overlayDegree, func(a, b *buffered) bool { return bytes.Compare(a.key, b.key) < 0 })
}

func (o *overlay) find(key []byte) (*buffered, bool) {
	if o.writes == nil {
		return nil, false
	}
	return o.writes.Get(&buffered{key: key})
}

func (o *overlay) isCleared(key []byte) bool { return o.cleared.Contains(key) && !o.isFence(key) }

func (o *overlay) isFence(key []byte) bool { return o.fences != nil && o.fences.Has(fence{key: key}) }

// clearedIn returns the deleted parts of a range, in order and without the fences.
func (o *overlay) clearedIn(r Range) (all []kv.Span) {
	for rest := range o.cleared.Within(r.span()) {
		if o.fences != nil {
			o.fences.AscendGreaterOrEqual(fence{key: rest.Start}, func(f fence) bool {
				if !rest.Contains(f.key) {
					return false
				}
				all = append(all, kv.Span{Start: rest.Start, End: f.key})
				rest.Start = kv.Key(f.key).Next()
				return true
			})
		}
		all = append(all, rest)
	}
	return slices.DeleteFunc(all, kv.Span.IsEmpty)
}

func (o *overlay) set(b *buffered) {
	if o.writes == nil {
		o.writes = newWrites()
	}
	if o.unswept != nil {
		o.unswept.ReplaceOrInsert(b)
	}
	o.bytes += len(b.key) + len(b.value)
	old, was := o.writes.ReplaceOrInsert(b)
	if was {
		o.bytes -= len(old.key) + len(old.value)
	}
}

// checkCondition rejects a condition on a key that is already written. Conditions refer to the state
// before the transaction, so only a key's first write may have one, and later writes keep it.
func (o *overlay) checkCondition(key []byte, expect kv.Expect, written bool) *kv.Error {
	if expect.Kind != kv.ExpectNothing && (written || o.isCleared(key)) {
		return kv.Errorf(kv.Invalid,
			"key %s: cannot set a condition on a key that the transaction has already written: set it before the write, or read the key", keytext.Key(key))
	}
	return nil
}

// put buffers a put or a deletion.
func (o *overlay) put(key, value []byte, kind kv.WriteKind, expect kv.Expect, life kv.LifeChange) *kv.Error {
	old, written := o.find(key)
	if err := o.checkCondition(key, expect, written); err != nil {
		return err
	}
	if written {
		expect = old.expect
	}
	if written || o.isCleared(key) {
		life = lifeAfter(old, kind, life)
	}
	o.set(&buffered{key: key, kind: kind, value: value, expect: expect, life: life})
	return nil
}

// add buffers an addition.
func (o *overlay) add(key []byte, delta int64, expect kv.Expect, life kv.LifeChange) *kv.Error {
	old, written := o.find(key)
	if err := o.checkCondition(key, expect, written); err != nil {
		return err
	}
	if !written && !o.isCleared(key) {
		o.set(&buffered{key: key, kind: kv.WriteAdd, delta: delta, expect: expect, life: life})
		return nil
	}
	life = lifeAfter(old, kv.WriteAdd, life)
	if written && old.kind == kv.WriteAdd {
		if overflows(old.delta, delta) {
			return kv.Errorf(kv.Invalid, "key %s: the sum of the additions overflows 64 bits", keytext.Key(key))
		}
		o.set(&buffered{key: key, kind: kv.WriteAdd, delta: old.delta + delta, expect: old.expect, life: life})
		return nil
	}
	// The transaction has put or deleted the key, so the sum does not depend on the stored value.
	next := &buffered{key: key, kind: kv.WritePut, life: life}
	var err *kv.Error
	if written {
		next.expect = old.expect
		next.value, err = addTo(key, old.value, old.kind == kv.WritePut, delta)
	} else {
		next.value, err = addTo(key, nil, false, delta)
	}
	if err == nil {
		o.set(next)
	}
	return err
}

// clear deletes a range, except for its fences. Buffered writes in it become deletions instead of being
// dropped, because the key whose partition decides the commit (the anchor) must remain a written key.
func (o *overlay) clear(r Range) {
	if o.unswept == nil {
		o.unswept = newWrites()
		for _, b := range o.in(Range{}) {
			o.unswept.ReplaceOrInsert(b)
		}
	}
	for _, b := range writesIn(o.unswept, r) {
		if !o.isFence(b.key) {
			o.set(&buffered{key: b.key, kind: kv.WriteDelete, expect: b.expect})
		}
		o.unswept.Delete(b)
	}
	o.cleared.Add(r.span())
}

// spare exempts a fence from the deleted ranges, both earlier and later ones. Without its fence, a
// former owner could write again. It returns the highest token that has passed so far.
func (o *overlay) spare(key []byte, passed uint64) uint64 {
	if o.fences == nil {
		o.fences = btree.NewG(overlayDegree, func(a, b fence) bool { return bytes.Compare(a.key, b.key) < 0 })
	}
	before, _ := o.fences.Get(fence{key: key})
	passed = max(passed, before.passed)
	o.fences.ReplaceOrInsert(fence{slices.Clone(key), passed})
	return passed
}

// in returns the writes in a range, in key order.
func (o *overlay) in(r Range) []*buffered { return writesIn(o.writes, r) }

// reachable is like in, but omits the writes that a scan with a limit cannot reach. Every write other
// than a deletion yields a pair.
func (o *overlay) reachable(r Range, limit int, reverse bool) (all []*buffered) {
	if limit <= 0 || o.writes == nil {
		return o.in(r)
	}
	take := func(b *buffered) bool {
		if !r.span().Contains(b.key) {
			return reverse && bytes.Equal(b.key, r.End) // the descent begins at the exclusive end
		}
		all = append(all, b)
		if b.kind != kv.WriteDelete {
			limit--
		}
		return limit > 0
	}
	switch {
	case !reverse:
		o.writes.AscendGreaterOrEqual(&buffered{key: r.Start}, take)
		return all
	case len(r.End) == 0:
		o.writes.Descend(take)
	default:
		o.writes.DescendLessOrEqual(&buffered{key: r.End}, take)
	}
	slices.Reverse(all)
	return all
}

func writesIn(writes *btree.BTreeG[*buffered], r Range) []*buffered {
	if writes == nil || r.empty() {
		return nil
	}
	var all []*buffered
	take := func(b *buffered) bool { all = append(all, b); return true }
	if len(r.End) == 0 {
		writes.AscendGreaterOrEqual(&buffered{key: r.Start}, take)
	} else {
		writes.AscendRange(&buffered{key: r.Start}, &buffered{key: r.End}, take)
	}
	return all
}

// count returns the number of written keys.
func (o *overlay) count() int {
	if o.writes == nil {
		return 0
	}
	return o.writes.Len()
}
