package mvcc

import (
	"bytes"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// A row is an unversioned value: each write replaces the previous one. A row is keyed by a full key
// but is independent of the versions of that key. Revisioned keyspaces store their current revision
// and their leases in rows.

// rowKeyBytesMax is the maximum length of a row key, which may consist of a short prefix and a full
// key.
const rowKeyBytesMax = fullKeyBytesMax + 32

// appendRowKey appends the engine key of a row.
func appendRowKey(dst []byte, k kv.Key) []byte { return appendPrefix(dst, kindRow, k) }

// splitRowKey returns the full key of a row. The result aliases ek.
func splitRowKey(ek []byte) (kv.Key, error) {
	if len(ek) < 2 || ek[0] != kindRow || ek[len(ek)-1] != sentinel {
		return nil, kv.Errorf(kv.Corruption, "engine key %x is not a valid row key; replace this replica", ek)
	}
	return kv.Key(ek[1 : len(ek)-1]), nil
}

// PutRow writes a row.
func (b *Batch) PutRow(k kv.Key, value []byte) error {
	if len(k) > rowKeyBytesMax || len(value) > valueBytesMax {
		return kv.LimitError("the length of a row's key and value in bytes",
			rowKeyBytesMax+valueBytesMax, int64(len(k)+len(value)), "use a shorter key")
	}
	b.rows.set(appendRowKey(nil, k), clone(value, false))
	return nil
}

// DeleteRow deletes a row if it exists.
func (b *Batch) DeleteRow(k kv.Key) error {
	ek := appendRowKey(nil, k)
	b.rows.remove(ek)
	return wrapError("deleting a row", b.deleteKey(ek))
}

// TakeRows deletes the rows in s, including rows written by this batch, and calls fn with each key
// in order. The key is valid only during the call, and fn must not write rows.
//
// It merges two sorted sequences: the rows that this batch has put, and the stored rows that the
// batch has not changed. A stored row that the batch has overwritten is thus reported once, and one
// that it has deleted is not reported.
func (b *Batch) TakeRows(s kv.Span, fn func(k kv.Key) error) error {
	var own []kv.Key
	for _, r := range b.rows.at { // iteration order does not matter; the keys are sorted below
		if k, err := splitRowKey(r.ek); err == nil && r.stored != nil && s.Contains(k) {
			own = append(own, k)
		}
	}
	slices.SortFunc(own, func(a, b kv.Key) int { return bytes.Compare(a, b) })
	var ek []byte
	take := func(k kv.Key) error {
		ek = appendRowKey(ek[:0], k)
		if err := b.deleteKey(ek); err != nil {
			return wrapError("deleting a row", err)
		}
		return fn(k)
	}
	takeOwn := func(before kv.Key) (err error) {
		for ; err == nil && len(own) > 0 && (before == nil || bytes.Compare(own[0], before) < 0); own = own[1:] {
			err = take(own[0])
		}
		return err
	}
	r, err := b.e.NewReader()
	if err != nil {
		return err
	}
	defer r.Close()
	if err := r.Rows(s, func(k kv.Key, _ []byte) error {
		ek = appendRowKey(ek[:0], k)
		if _, known := b.rows.get(ek, k); known {
			return nil
		}
		if err := takeOwn(k); err != nil {
			return err
		}
		return take(k)
	}); err != nil {
		return err
	}
	b.rows.dropSpan(s, splitRowKey)
	return takeOwn(nil)
}

// Row returns a copy of a row, or false if it does not exist. It considers the changes in this
// batch first and then the committed state.
func (b *Batch) Row(k kv.Key) ([]byte, bool, error) {
	ek := appendRowKey(nil, k)
	if stored, known := b.rows.get(ek, k); known {
		return clone(stored, stored == nil), stored != nil, nil
	}
	stored, closer, err := b.e.db.Get(ek)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, wrapError("reading a row", err)
	}
	value := clone(stored, false)
	_ = closer.Close() // Close only releases memory
	return value, true, nil
}

// Row returns a copy of a row, or false if it does not exist.
func (r *Reader) Row(k kv.Key) ([]byte, bool, error) { return r.raw(appendRowKey(nil, k)) }

// Rows calls fn for each row in s, in key order, and stops at the first error. The key and value
// are valid only during the call.
func (r *Reader) Rows(s kv.Span, fn func(k kv.Key, value []byte) error) error {
	if s.IsEmpty() {
		return nil
	}
	r.setBounds(spanBounds(kindRow, s))
	for ok := r.it.First(); ok; ok = r.it.Next() {
		k, err := splitRowKey(r.it.Key())
		if err != nil {
			return err
		}
		v, err := r.it.ValueAndErr()
		if err != nil {
			return wrapError("reading rows", err)
		}
		if err := fn(k, v); err != nil {
			return err
		}
	}
	return wrapError("reading rows", r.it.Error())
}
