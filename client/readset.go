package client

import (
	"slices"

	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
)

// cacheBytesMax is the maximum size of the point reads that a transaction caches per keyspace.
// Beyond it, a key is fetched again, with the same result.
const cacheBytesMax = 16 << 20

// readSet records the user keys and ranges that a transaction has read in one keyspace. The commit
// succeeds only if none of them has changed.
//
// Exceeding the limit is not an error of the read. A transaction that writes nothing needs no
// validation, so only plan fails for an incomplete set.
type readSet struct {
	keys   map[string]seen
	bytes  int
	spans  []kv.Span // spans[:merged] is sorted and merged
	merged int
	over   bool // the reads exceeded the commit limit, so the set is incomplete
}

// seen is the result of reading one key.
type seen struct {
	value   []byte // shared; copied before it is returned to the user
	version Timestamp
	found   bool
	dropped bool // the value is not cached and must be fetched again
}

// key returns the cached result for a key.
func (r *readSet) key(k []byte) (seen, bool) {
	s, ok := r.keys[string(k)]
	return s, ok && !s.dropped
}

// note records a key that was read. The caller must not modify the value afterwards.
func (r *readSet) note(k []byte, s seen) {
	if r.keys == nil {
		r.keys = map[string]seen{}
	}
	if old, again := r.keys[string(k)]; again {
		if old.dropped {
			return
		}
	} else if len(r.keys) >= kv.CommitKeysMax {
		r.over = true
		return
	}
	if n := len(k) + len(s.value); r.bytes+n > cacheBytesMax {
		s = seen{dropped: true}
	} else {
		r.bytes += n
	}
	r.keys[string(k)] = s
}

// noteSpan records a range that was scanned. Ranges are merged periodically, so that many small
// adjacent scans do not accumulate memory.
func (r *readSet) noteSpan(s Range) {
	if s.empty() {
		return
	}
	r.spans = append(r.spans, s.clone().span())
	// Merging sorts the whole list, so it waits until the list has doubled.
	if len(r.spans) >= 2*r.merged+64 {
		r.spans = spans.Merge(r.spans)
		r.merged = len(r.spans)
		if r.merged > kv.CommitKeysMax {
			r.spans = r.spans[:kv.CommitKeysMax]
			r.over = true
		}
	}
}

// list returns the reads that a commit must validate, sorted: the ranges, and the keys outside of
// them.
func (r *readSet) list() (keys []string, ranges []kv.Span) {
	r.spans = spans.Merge(r.spans)
	r.merged = len(r.spans)
	for k := range r.keys {
		if !spans.Contain(r.spans, []byte(k)) {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	return keys, r.spans
}
