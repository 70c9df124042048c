package mvcc

import (
	"bytes"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// A row is a value without versions: the newest batch that wrote it is all that is known of it. It is addressed by a full key, and has
// nothing to do with the versions of that key. Revisioned keyspaces keep their newest revision and their leases in rows.

// rowKeyBytesMax bounds the key of a row: it may hold a full key, with something before that.
const rowKeyBytesMax = fullKeyBytesMax + 32

// appendRowKey appends the engine key of a row.
func appendRowKey(dst []byte, k kv.Key) []byte { return appendPrefix(dst, kindRow, k) }

// splitRowKey is the full key of a row; it aliases ek.
func splitRowKey(ek []byte) (kv.Key, error) {
	if len(ek) < 2 || ek[0] != kindRow || ek[len(ek)-1] != sentinel {
		return nil, kv.Errorf(kv.Corruption, "engine key %x is not the key of a row: replace this replica", ek)
	}
	return kv.Key(ek[1 : len(ek)-1]), nil
}

// PutRow writes a row.
func (b *Batch) PutRow(k kv.Key, value []byte) error {
	if len(k) > rowKeyBytesMax || len(value) > valueBytesMax {
		return kv.LimitError("the length of a row's key and value in bytes", rowKeyBytesMax+valueBytesMax, int64(len(k)+len(value)), "use a shorter key")
	}
	ek := appendRowKey(nil, k)
	b.rows.row(ek).stored = clone(value, false)
	return b.set(ek, value)
}

// DeleteRow removes a row, if there is one.
func (b *Batch) DeleteRow(k kv.Key) error {
	ek := appendRowKey(nil, k)
	b.rows.row(ek).stored = nil
	return wrapError("deleting a row", b.deleteKey(ek))
}

// TakeRows removes the rows of a span as this batch leaves them, and calls fn with the key of each,
// in order. The key is valid only during the call, which must not write rows.
func (b *Batch) TakeRows(s kv.Span, fn func(k kv.Key) error) error {
	var own []kv.Key
	for _, r := range b.rows.at { // in any order: they are sorted below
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

// Row is a copy of a row as this batch leaves it: what it has written counts, then the newest committed state; false if there is none.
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
	_ = closer.Close() // returns memory only
	return value, true, nil
}

// Row is a copy of a row; false if there is none.
func (r *Reader) Row(k kv.Key) ([]byte, bool, error) { return r.raw(appendRowKey(nil, k)) }

// Rows calls fn for the rows whose keys lie in the span, in order, until fn returns an error. Key and value are valid only during the call.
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
