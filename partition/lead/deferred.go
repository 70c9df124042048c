package lead

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Deferred is a FIFO list of work that no request is waiting for. The work is batched with other
// work, or done after a delay, because doing each item separately would cost much more.
type Deferred[T any] struct {
	Items []T
	Since kv.Instant // time at which the oldest item was added
}

// Add appends an item.
func (d *Deferred[T]) Add(now kv.Instant, x T) {
	if len(d.Items) == 0 {
		d.Since = now
	}
	d.Items = append(d.Items, x)
}

// Release removes the items for which due returns true, appends them to list, and returns the
// result.
func (d *Deferred[T]) Release(list []T, due func(T) bool) []T {
	d.Items = slices.DeleteFunc(d.Items, func(x T) bool {
		if !due(x) {
			return false
		}
		list = append(list, x)
		return true
	})
	return list
}

// ReleaseAll removes all items, appends them to list, and returns the result.
func (d *Deferred[T]) ReleaseAll(list []T) []T {
	list = append(list, d.Items...)
	clear(d.Items)
	d.Items = d.Items[:0]
	return list
}
