// Package spans holds sets of keys as sorted spans, so that a request can look up each of its keys among
// all its ranges without a nested loop.
package spans

import (
	"bytes"
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
)

// Merge returns the union of non-empty spans, as sorted spans that neither overlap nor touch. It does not
// modify all, but returns it if it already has that form.
func Merge(all []kv.Span) []kv.Span {
	merged := true
	for i := 1; i < len(all) && merged; i++ {
		merged = endsBefore(all[i-1], all[i].Start)
	}
	if merged {
		return all
	}
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b kv.Span) int { return bytes.Compare(a.Start, b.Start) })
	union := all[:1]
	for _, s := range all[1:] {
		if last := &union[len(union)-1]; endsBefore(*last, s.Start) {
			union = append(union, s)
		} else if !last.ContainsSpan(s) {
			last.End = s.End
		}
	}
	return union
}

// endsBefore reports whether there is a gap between s and a span that starts at key.
func endsBefore(s kv.Span, key kv.Key) bool { return len(s.End) != 0 && bytes.Compare(s.End, key) < 0 }

// Contain reports whether one of the spans contains key. They must be sorted and disjoint.
func Contain(sorted []kv.Span, key kv.Key) bool {
	i, found := slices.BinarySearchFunc(sorted, key, func(s kv.Span, key kv.Key) int {
		return bytes.Compare(s.Start, key)
	})
	return found || i > 0 && sorted[i-1].Contains(key)
}

// Overlap reports whether one of the spans overlaps s. They must be sorted and disjoint.
func Overlap(sorted []kv.Span, s kv.Span) bool {
	rest := kv.Span{Start: s.Start}
	i := sort.Search(len(sorted), func(i int) bool { return sorted[i].Overlaps(rest) })
	return i < len(sorted) && sorted[i].Overlaps(s)
}
