package client

import (
	"bytes"
	"math"
	"strconv"

	"github.com/google/btree"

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
	life   lifetime  // when the key expires, if kind is WritePut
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
			return nil, kv.Errorf(kv.Invalid, "key %q: cannot add to a value that is not a 64-bit decimal integer", key)
		}
	}
	if overflows(n, delta) {
		return nil, kv.Errorf(kv.Invalid, "key %q: %d + %d overflows 64 bits", key, n, delta)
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
	cleared rangeSet
	// fences has the keys passed to Tx.Fence, which no range in cleared contains, with the highest
	// token that has passed in this transaction.
	fences map[string]uint64
	bytes  int // total size of the keys and values in writes
}

func (o *overlay) find(key []byte) (*buffered, bool) {
	if o.writes == nil {
		return nil, false
	}
	return o.writes.Get(&buffered{key: key})
}

func (o *overlay) isCleared(key []byte) bool { return o.cleared.contains(key) }

func (o *overlay) set(b *buffered) {
	if o.writes == nil {
		o.writes = btree.NewG(overlayDegree, func(a, b *buffered) bool { return bytes.Compare(a.key, b.key) < 0 })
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
			"key %q: cannot set a condition on a key that the transaction has already written: read it in the transaction instead", key)
	}
	return nil
}

// put buffers a put or a deletion.
func (o *overlay) put(key, value []byte, kind kv.WriteKind, expect kv.Expect, life lifetime) *kv.Error {
	old, written := o.find(key)
	if err := o.checkCondition(key, expect, written); err != nil {
		return err
	}
	if written {
		expect = old.expect
	}
	// KeepTTL refers to the key as the transaction sees it: its earlier write, or no key at all in
	// a deleted range. Only otherwise does the commit look up the stored lifetime.
	switch {
	case !life.keep:
	case written:
		life = old.life.or(life)
	case o.isCleared(key):
		life.keep = false
	}
	o.set(&buffered{key: key, kind: kind, value: value, expect: expect, life: life})
	return nil
}

// add buffers an addition.
func (o *overlay) add(key []byte, delta int64, expect kv.Expect) *kv.Error {
	old, written := o.find(key)
	if err := o.checkCondition(key, expect, written); err != nil {
		return err
	}
	if written && old.kind == kv.WriteAdd {
		if overflows(old.delta, delta) {
			return kv.Errorf(kv.Invalid, "key %q: the sum of the additions overflows 64 bits", key)
		}
		o.set(&buffered{key: key, kind: kv.WriteAdd, delta: old.delta + delta, expect: old.expect})
		return nil
	}
	if !written && !o.isCleared(key) {
		o.set(&buffered{key: key, kind: kv.WriteAdd, delta: delta, expect: expect})
		return nil
	}
	// The transaction has put or deleted the key, so the sum does not depend on the stored value.
	next := &buffered{key: key, kind: kv.WritePut}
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
	for _, b := range o.in(r) {
		if _, spared := o.fences[string(b.key)]; !spared {
			o.set(&buffered{key: b.key, kind: kv.WriteDelete, expect: b.expect})
		}
	}
	o.cleared.add(r)
	for key := range o.fences {
		o.cleared.remove([]byte(key))
	}
}

// spare exempts a fence from the deleted ranges, both earlier and later ones. Without its fence, a
// former owner could write again. It returns the highest token that has passed so far.
func (o *overlay) spare(key []byte, passed uint64) uint64 {
	if o.fences == nil {
		o.fences = map[string]uint64{}
	}
	passed = max(passed, o.fences[string(key)])
	o.fences[string(key)] = passed
	o.cleared.remove(key)
	return passed
}

// in returns the writes in a range, in key order.
func (o *overlay) in(r Range) []*buffered {
	if o.writes == nil || r.empty() {
		return nil
	}
	var all []*buffered
	take := func(b *buffered) bool { all = append(all, b); return true }
	if len(r.End) == 0 {
		o.writes.AscendGreaterOrEqual(&buffered{key: r.Start}, take)
	} else {
		o.writes.AscendRange(&buffered{key: r.Start}, &buffered{key: r.End}, take)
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
