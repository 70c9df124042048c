package placement

import (
	"bytes"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
)

// mapDegree is the degree of the B-tree, whose nodes hold 31 to 63 descriptors.
const mapDegree = 32

// Map is a cache of descriptors that finds the partition for a key. The zero value is not usable. A
// Map is not safe for concurrent use.
//
// Invariant: no two entries overlap, and no partition has two entries. The system partition holds
// no keys, so only Get finds it.
//
// Deprecated: kvd no longer uses it. A client routes with routing.Session.
type Map struct {
	bySpan *btree.BTreeG[*kv.Descriptor] // sorted by span start
	byID   map[kv.PartitionID]*kv.Descriptor
}

// NewMap returns an empty map.
//
// Deprecated: See Map.
func NewMap() *Map {
	m := &Map{}
	m.Clear()
	return m
}

func spanLess(a, b *kv.Descriptor) bool { return bytes.Compare(a.Span.Start, b.Span.Start) < 0 }

// Lookup returns the latest known descriptor whose span contains key.
func (m *Map) Lookup(key kv.Key) (*kv.Descriptor, bool) {
	var found *kv.Descriptor
	m.bySpan.DescendLessOrEqual(at(key), func(d *kv.Descriptor) bool {
		found = d
		return false
	})
	if found == nil || !found.Span.Contains(key) {
		return nil, false
	}
	return found, true
}

// LookupBefore returns the descriptor that holds the largest keys below the exclusive bound end,
// which is where a reverse scan continues. A nil end means no bound.
func (m *Map) LookupBefore(end kv.Key) (*kv.Descriptor, bool) {
	var found *kv.Descriptor
	visit := func(d *kv.Descriptor) bool {
		if len(end) != 0 && bytes.Equal(d.Span.Start, end) {
			return true
		}
		found = d
		return false
	}
	if len(end) == 0 {
		m.bySpan.Descend(visit)
	} else {
		m.bySpan.DescendLessOrEqual(at(end), visit)
	}
	if found == nil || len(end) == 0 && len(found.Span.End) != 0 {
		return nil, false
	}
	if len(end) != 0 && len(found.Span.End) != 0 && bytes.Compare(found.Span.End, end) < 0 {
		return nil, false
	}
	return found, true
}

// Get returns the descriptor of a partition.
func (m *Map) Get(p kv.PartitionID) (*kv.Descriptor, bool) {
	d, ok := m.byID[p]
	return d, ok
}

// Insert adds a descriptor, and reports whether it changed the map. It replaces an older entry for
// the same partition. It also replaces overlapping entries of other partitions, unless one of them
// has a higher generation. Of two overlapping descriptors, the higher generation is the more
// recent, because both halves of a split get a higher generation than the original partition. The
// caller must not modify d afterwards.
func (m *Map) Insert(d *kv.Descriptor) bool {
	if old, ok := m.byID[d.Partition]; ok && old.Generation >= d.Generation {
		return false
	}
	if d.Partition == kv.SystemPartition {
		m.byID[d.Partition] = d
		return true
	}
	stale := m.overlapping(d.Span)
	for _, o := range stale {
		if o.Partition != d.Partition && o.Generation > d.Generation {
			return false
		}
	}
	for _, o := range stale {
		m.remove(o)
	}
	m.Remove(d.Partition)
	m.bySpan.ReplaceOrInsert(d)
	m.byID[d.Partition] = d
	return true
}

// Remove deletes a partition's entry.
func (m *Map) Remove(p kv.PartitionID) {
	if d, ok := m.byID[p]; ok {
		m.remove(d)
	}
}

// Clear deletes all entries.
func (m *Map) Clear() {
	m.bySpan = btree.NewG(mapDegree, spanLess)
	m.byID = map[kv.PartitionID]*kv.Descriptor{}
}

// Len returns the number of known partitions, excluding the system partition.
func (m *Map) Len() int { return m.bySpan.Len() }

// Ascend calls visit for the descriptors that overlap a span, in key order, until visit returns
// false. The map must not be modified during the iteration.
func (m *Map) Ascend(s kv.Span, visit func(*kv.Descriptor) bool) {
	start := at(s.Start)
	m.bySpan.DescendLessOrEqual(start, func(d *kv.Descriptor) bool {
		if d.Span.Overlaps(s) {
			start = d
		}
		return false
	})
	m.bySpan.AscendGreaterOrEqual(start, func(d *kv.Descriptor) bool {
		return d.Span.Overlaps(s) && visit(d)
	})
}

func (m *Map) overlapping(s kv.Span) []*kv.Descriptor {
	var all []*kv.Descriptor
	m.Ascend(s, func(d *kv.Descriptor) bool {
		all = append(all, d)
		return true
	})
	return all
}

func (m *Map) remove(d *kv.Descriptor) {
	if d.Partition != kv.SystemPartition {
		m.bySpan.Delete(d)
	}
	delete(m.byID, d.Partition)
}

func at(k kv.Key) *kv.Descriptor { return &kv.Descriptor{Span: kv.Span{Start: k}} }
