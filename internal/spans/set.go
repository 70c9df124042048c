package spans

import (
	"bytes"
	"iter"
	"slices"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
)

// Set is a set of keys that grows by spans. The zero value is empty. It must not change while one of its
// iterators runs.
type Set struct {
	tree *btree.BTreeG[kv.Span] // spans that neither overlap nor touch; nil until the first is added
}

// Add adds the keys of a span, whose bounds must not be modified afterwards.
func (set *Set) Add(s kv.Span) {
	if s.IsEmpty() {
		return
	}
	if set.tree == nil {
		const degree = 16 // small, so that an insertion moves few items
		set.tree = btree.NewG(degree, func(a, b kv.Span) bool { return bytes.Compare(a.Start, b.Start) < 0 })
	}
	near := slices.Collect(set.near(s))
	for _, x := range near {
		set.tree.Delete(x)
	}
	for _, x := range Merge(append(near, s)) {
		set.tree.ReplaceOrInsert(x)
	}
}

// floor returns the last span that starts at or before key.
func (set *Set) floor(key kv.Key) (last kv.Span, ok bool) {
	if set.tree != nil {
		set.tree.DescendLessOrEqual(kv.Span{Start: key}, func(s kv.Span) bool {
			last, ok = s, true
			return false
		})
	}
	return last, ok
}

// near iterates over the spans that overlap or touch s, in order, and possibly the one before them.
func (set *Set) near(s kv.Span) iter.Seq[kv.Span] {
	return func(yield func(kv.Span) bool) {
		if set.tree != nil {
			first, _ := set.floor(s.Start)
			set.tree.AscendGreaterOrEqual(first, func(x kv.Span) bool { return !endsBefore(s, x.Start) && yield(x) })
		}
	}
}

// Contains reports whether key is in the set.
func (set *Set) Contains(key kv.Key) bool {
	s, ok := set.floor(key)
	return ok && s.Contains(key)
}

// Overlaps reports whether a key of s is in the set.
func (set *Set) Overlaps(s kv.Span) bool {
	for range set.Within(s) {
		return true
	}
	return false
}

// Within iterates over the parts of s that are in the set, in order.
func (set *Set) Within(s kv.Span) iter.Seq[kv.Span] {
	return func(yield func(kv.Span) bool) {
		for x := range set.near(s) {
			if part := s.Clamp(x); !part.IsEmpty() && !yield(part) {
				return
			}
		}
	}
}

// Gaps iterates over the parts of s that are not in the set, in order.
func (set *Set) Gaps(s kv.Span) iter.Seq[kv.Span] {
	return func(yield func(kv.Span) bool) {
		rest := s
		for x := range set.Within(s) {
			gap := kv.Span{Start: rest.Start, End: x.Start}
			if bytes.Compare(gap.Start, gap.End) < 0 && !yield(gap) || len(x.End) == 0 {
				return
			}
			rest.Start = x.End
		}
		if !rest.IsEmpty() {
			yield(rest)
		}
	}
}
