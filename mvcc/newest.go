package mvcc

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// NewestIn returns the first key in s that has a version or tombstone newer than after, and that
// key's newest timestamp. It skips blocks without newer versions, so checking a large unchanged
// span is cheap.
func (r *Reader) NewestIn(s kv.Span, after kv.Timestamp) (kv.Key, kv.Timestamp, bool, error) {
	for {
		r.e.opts.Interleave.At(interleave.Reading)
		near, far, skipped := r.e.versionCache.dead.cut(s, false, r.lastBatch, after)
		if k, ts, ok, err := r.newestIn(near, after); ok || err != nil || skipped == 0 {
			return k, ts, ok, err
		}
		s = far
	}
}

func (r *Reader) newestIn(s kv.Span, after kv.Timestamp) (kv.Key, kv.Timestamp, bool, error) {
	if s.IsEmpty() || after >= MaxTimestamp-1 {
		return nil, 0, false, nil
	}
	lo, hi := spanBounds(kindData, s)
	it, err := r.clone(&pebble.IterOptions{LowerBound: lo, UpperBound: hi, PointKeyFilters: filters(newerThan(after))})
	if err != nil {
		return nil, 0, false, err
	}
	defer r.closeIterator(it)
	for ok := it.First(); ok; ok = r.nextPrefix(it) {
		// The filter hides only versions at or below after. So either this is the key's newest
		// version, or the key has no version newer than after.
		k, ts, err := splitDataKey(it.Key())
		if err != nil {
			return nil, 0, false, err
		}
		if ts > after {
			return append(kv.Key{}, k...), ts, true, nil
		}
	}
	return nil, 0, false, wrapError("scanning for newer versions", it.Error())
}

// FirstAfter returns the timestamp of the oldest version or tombstone of k that is newer than
// after, or false if there is none. Versions overwritten below the GC threshold may be missing.
func (r *Reader) FirstAfter(k kv.Key, after kv.Timestamp) (kv.Timestamp, bool, error) {
	r.setBounds(appendDataKey(nil, k, MaxTimestamp), appendDataKey(nil, k, after)) // versions sort newest first
	if !r.it.Last() {
		return 0, false, wrapError("looking up a newer version", r.it.Error())
	}
	_, ts, err := splitDataKey(r.it.Key())
	return ts, err == nil, err
}

// clone opens another iterator on the same view.
func (r *Reader) clone(o *pebble.IterOptions) (*pebble.Iterator, error) {
	it, err := r.it.Clone(pebble.CloneOptions{IterOptions: o})
	return it, wrapError("opening a reader", err)
}

// filters returns a slice containing f, with spare capacity for the filter that Pebble appends.
func filters(f pebble.BlockPropertyFilter) []pebble.BlockPropertyFilter {
	return append(make([]pebble.BlockPropertyFilter, 0, 2), f)
}
