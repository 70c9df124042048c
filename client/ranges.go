package client

import (
	"bytes"
	"slices"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
)

// empty reports whether the range contains no key.
func (r Range) empty() bool { return len(r.End) != 0 && bytes.Compare(r.Start, r.End) >= 0 }

// checkDeletion refuses a range that an unset variable may have widened.
func (r Range) checkDeletion() *kv.Error {
	switch {
	case r.Start == nil && r.End == nil:
		return kv.Errorf(kv.Invalid, "the range to delete has no bounds: pass All() to delete every key")
	case r.Start != nil && len(r.Start) == 0, r.End != nil && len(r.End) == 0:
		return kv.Errorf(kv.Invalid,
			"the prefix or a bound of the range to delete is empty: pass nil for an open side, or All() for every key")
	}
	return nil
}

// endsAfter reports whether key is below the end of the range.
func (r Range) endsAfter(key []byte) bool { return len(r.End) == 0 || bytes.Compare(key, r.End) < 0 }

// overlaps reports whether two ranges have a key in common.
func (r Range) overlaps(o Range) bool {
	return r.endsAfter(o.Start) && o.endsAfter(r.Start)
}

// rangesContain reports whether any of the ranges contains key. The ranges must be sorted and
// disjoint.
func rangesContain(all []Range, key []byte) bool {
	i, found := slices.BinarySearchFunc(all, key, func(r Range, key []byte) int { return bytes.Compare(r.Start, key) })
	return found || i > 0 && all[i-1].endsAfter(key)
}

// mergeRanges sorts non-empty ranges and merges those that overlap or touch, in place.
func mergeRanges(all []Range) []Range {
	slices.SortFunc(all, func(a, b Range) int { return bytes.Compare(a.Start, b.Start) })
	n := 0
	for _, r := range all {
		if n > 0 {
			last := &all[n-1]
			if len(last.End) == 0 {
				break
			}
			if bytes.Compare(r.Start, last.End) <= 0 {
				if len(r.End) == 0 || bytes.Compare(r.End, last.End) > 0 {
					last.End = r.End
				}
				continue
			}
		}
		all[n] = r
		n++
	}
	return all[:n]
}

// rangeSet is a set of keys, stored as ranges that neither overlap nor touch. The zero value is empty.
type rangeSet struct {
	tree *btree.BTreeG[Range] // ordered by Start; nil until the first range is added
}

// floor returns the last range that starts at or before key.
func (s *rangeSet) floor(key []byte) (last Range, ok bool) {
	if s.tree != nil {
		s.tree.DescendLessOrEqual(Range{Start: key}, func(r Range) bool {
			last, ok = r, true
			return false
		})
	}
	return last, ok
}

func (s *rangeSet) contains(key []byte) bool {
	r, ok := s.floor(key)
	return ok && r.endsAfter(key)
}

// near returns the ranges that overlap or touch r, in order, and possibly the one before them.
func (s *rangeSet) near(r Range) (all []Range) {
	if s.tree == nil {
		return nil
	}
	first, _ := s.floor(r.Start)
	s.tree.AscendGreaterOrEqual(first, func(x Range) bool {
		if len(r.End) != 0 && bytes.Compare(x.Start, r.End) > 0 {
			return false
		}
		all = append(all, x)
		return true
	})
	return all
}

// overlapping returns the ranges that have a key in common with r, in order.
func (s *rangeSet) overlapping(r Range) []Range {
	return slices.DeleteFunc(s.near(r), func(x Range) bool { return !x.overlaps(r) })
}

// add adds the keys of a range, which must not be empty.
func (s *rangeSet) add(r Range) {
	if s.tree == nil {
		s.tree = btree.NewG(overlayDegree, func(a, b Range) bool { return bytes.Compare(a.Start, b.Start) < 0 })
	}
	near := s.near(r)
	for _, x := range near {
		s.tree.Delete(x)
	}
	for _, x := range mergeRanges(append(near, r)) {
		s.tree.ReplaceOrInsert(x)
	}
}

// remove removes a key, which must not be empty.
func (s *rangeSet) remove(key []byte) {
	r, ok := s.floor(key)
	if !ok || !r.endsAfter(key) {
		return
	}
	s.tree.Delete(r)
	for _, part := range []Range{{Start: r.Start, End: slices.Clone(key)}, {Start: kv.Key(key).Next(), End: r.End}} {
		if !part.empty() {
			s.tree.ReplaceOrInsert(part)
		}
	}
}
