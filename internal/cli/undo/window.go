package undo

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

const (
	// These limits bound the changes in memory. A single key may exceed the bytes.
	windowKeysMax  = 10_000
	windowBytesMax = 16 << 20
	// These limits keep a commit small, so that it delays other writers only briefly.
	batchKeysMax = 1000
	pageBytes    = 512 << 10
)

// spanOf returns the span of items, which are sorted.
func spanOf(items []*item) kv.Span {
	return kv.Span{Start: items[0].key, End: items[len(items)-1].key.Next()}
}

// find returns the item for a key among sorted items, or nil.
func find(items []*item, key kv.Key) *item {
	if i, ok := slices.BinarySearchFunc(items, key,
		func(x *item, k kv.Key) int { return bytes.Compare(x.key, k) }); ok {
		return items[i]
	}
	return nil
}

// window collects the changes of a span. They arrive in the order of time, so it stays within its
// limits by giving up the end of the span.
type window struct {
	*Undo
	span  kv.Span
	items map[string]*item
	bytes int
}

// readWindow returns the keys to revert in a first part of s, in order, and the end of that part.
func (u *Undo) readWindow(ctx context.Context, s kv.Span) (_ []*item, _ kv.Key, err *kv.Error) {
	w := window{Undo: u, span: s, items: map[string]*item{}}
	if w.span.End, err = u.keys.narrow(ctx, s, u.windowKeys); err != nil {
		return nil, nil, err
	}
	if err = u.keys.changes(ctx, &w.span, u.After, u.Until, w.add); err != nil {
		return nil, nil, err
	}
	uncovered := func(x *item) bool { return !u.AllChanges && !x.firstDeletes && x.deletions == 0 }
	return slices.DeleteFunc(w.sorted(), uncovered), w.span.End, nil
}

func (w *window) sorted() []*item {
	return slices.SortedFunc(maps.Values(w.items), func(a, b *item) int { return bytes.Compare(a.key, b.key) })
}

// add records a change. It copies the key, which would keep its whole page in memory.
func (w *window) add(v version) {
	if !w.span.Contains(v.key) {
		return
	}
	x := w.items[string(v.key)]
	if x == nil {
		x = &item{key: bytes.Clone(v.key)}
		w.items[string(v.key)] = x
		w.bytes += x.size()
	}
	w.bytes -= x.size()
	x.record(v, w.AllChanges)
	w.bytes += x.size()
	for len(w.items) > w.windowKeys || w.bytes > windowBytesMax && len(w.items) > 1 {
		upper := w.sorted()[len(w.items)/2:]
		w.span.End = upper[0].key
		for _, dropped := range upper {
			delete(w.items, string(dropped.key))
			w.bytes -= dropped.size()
		}
	}
}

// nextBatch takes the items of one commit from the front of items, and completes their old states.
// The batch ends where the page of old values does. It omits the keys that have neither a value to
// restore nor one to remove, and so may be empty.
func (u *Undo) nextBatch(ctx context.Context, items []*item) (batch, rest []*item, _ *kv.Error) {
	n := 0
	for size := 0; n < min(len(items), u.batchKeys) && size < pageBytes; n++ {
		size += items[n].size()
	}
	// Unlike a read of many keys, a scan limits the size of its response.
	rows, end, err := u.keys.before(ctx, spanOf(items[:n]), u.batchKeys)
	if err != nil {
		return nil, nil, err
	}
	for ; len(items) > 0 && bytes.Compare(items[0].key, end) < 0; items = items[1:] {
		batch = append(batch, items[0])
		items[0] = nil // the window must not keep the values of finished batches
	}
	for _, v := range rows {
		if x := find(batch, v.key); x != nil {
			x.recordBefore(v)
		}
	}
	batch = slices.DeleteFunc(batch, func(x *item) bool { return !x.old.exists && !x.overwritten })
	for _, x := range batch {
		if x.rewrites > 0 {
			x.recordLater(x.rewrites, x.last)
		}
	}
	return batch, items, nil
}
