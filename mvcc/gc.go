package mvcc

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// GCArgs specifies one step of garbage collection.
type GCArgs struct {
	Span kv.Span
	// Threshold is the GC threshold. It must already be in the replica's applied state. Otherwise a
	// crash could leave a replica that has lost versions but still serves reads below the
	// threshold.
	Threshold kv.Timestamp
	// Examined and Deleted limit the number of versions that the step examines and deletes. Zero
	// selects the default.
	Examined int
	Deleted  int
	// Full has no effect, because every step examines every block.
	Full bool
	// Partition, if not zero, confines the step to the span and the threshold that this partition's
	// replica has in the step's view. It may have been split or removed since the step was planned.
	Partition kv.PartitionID
}

// The default limits of a GC step correspond to a few milliseconds of work.
const (
	GCExaminedDefault = 20_000
	GCDeletedDefault  = 5_000
)

// GCResult is the result of one step of garbage collection.
type GCResult struct {
	Resume   kv.Key // start key of the next step; nil if the span is done
	Examined int
	Versions int // versions deleted
	Keys     int // keys of which no version remains
	Bytes    int64
}

// Freed returns the deleted versions in the units of Measured. Bytes counts whole engine keys.
func (r *GCResult) Freed() Tally {
	const aroundKey = 2 + versionSuffixBytes
	return Tally{int64(r.Versions), r.Bytes - aroundKey*int64(r.Versions)}
}

// CollectGarbage deletes the versions in a span that are invisible to all reads at or above the
// threshold. These are versions overwritten at or below the threshold, and tombstones at or below
// it once no older version remains. For a live key, the newest version at or below the threshold is
// kept.
//
// The deletions are not durable until the next flush. A crash only brings the garbage back.
func (e *Engine) CollectGarbage(a GCArgs) (GCResult, error) {
	if a.Examined <= 0 {
		a.Examined = GCExaminedDefault
	}
	if a.Deleted <= 0 {
		a.Deleted = GCDeletedDefault
	}
	// The deletions are valid only for the data from which they were chosen. A snapshot may bring
	// older versions that a deleted tombstone would uncover (rule S18).
	for {
		if res, err := e.collectOnce(a); err != errReplaced {
			return res, err
		}
	}
}

func (e *Engine) collectOnce(a GCArgs) (GCResult, error) {
	r, err := e.NewReader()
	if err != nil {
		return GCResult{}, err
	}
	defer r.Close()
	if a.Partition != 0 {
		own, ok, err := r.ReplicaState(a.Partition)
		if !ok {
			return GCResult{}, err
		}
		a.Span, a.Threshold = own.Descriptor.Span.Clamp(a.Span), min(a.Threshold, own.GC)
	}
	if a.Span.IsEmpty() || a.Threshold == 0 || a.Threshold == MaxTimestamp {
		return GCResult{}, nil
	}
	g := collector{r: r, a: a, b: e.NewBatch()}
	g.b.basis = r
	if err = g.run(); err == nil && g.res.Resume == nil {
		err = g.b.trimChangeLists(a.Span, a.Threshold)
	}
	if err != nil {
		g.b.Discard()
		return GCResult{}, err
	}
	if g.b.Empty() {
		g.b.Discard()
	} else if err := g.b.Commit(); err != nil {
		return GCResult{}, err
	}
	e.noteFreed(a.Span, g.res)
	return g.res, nil
}

// collector runs one step of garbage collection. One iterator finds the keys with garbage, and
// another deletes their versions.
type collector struct {
	r      *Reader
	a      GCArgs
	b      *Batch
	res    GCResult
	prefix []byte
}

func (g *collector) run() error {
	lo, hi := spanBounds(kindData, g.a.Span)
	it, err := g.r.clone(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return err
	}
	defer func() { _ = it.Close() }()
	for ok := it.First(); ok; {
		k, _, err := splitDataKey(it.Key())
		if err != nil {
			return err
		}
		if g.res.Examined >= g.a.Examined || g.res.Versions >= g.a.Deleted {
			g.res.Resume = slices.Clone(k)
			return nil
		}
		ek := it.Key()
		g.prefix = append(g.prefix[:0], ek[:splitKey(ek)]...)
		garbage, err := g.hasGarbage(it)
		if err != nil {
			return err
		}
		if garbage {
			more, err := g.collect()
			if err != nil {
				return err
			}
			if !more {
				g.res.Resume = slices.Clone(g.prefix[1 : len(g.prefix)-1])
				return nil
			}
		}
		// hasGarbage may already have advanced to the next key.
		if ok = it.Valid(); ok && samePrefix(it.Key(), g.prefix) {
			ok = it.NextPrefix()
		}
	}
	return wrapError("scanning for garbage", it.Error())
}

// hasGarbage reports whether the iterator shows garbage for its current key: two versions at or
// below the threshold, or a tombstone at or below it.
func (g *collector) hasGarbage(it *pebble.Iterator) (bool, error) {
	for steps := 0; ; steps++ {
		_, ts, err := splitDataKey(it.Key())
		if err != nil {
			return false, err
		}
		g.res.Examined++
		if ts <= g.a.Threshold {
			break
		}
		if steps < versionStepsMax {
			it.Next()
		} else {
			g.prefix = appendVersion(g.prefix, g.a.Threshold)
			it.SeekGE(g.prefix)
			g.prefix = g.prefix[:len(g.prefix)-versionSuffixBytes]
		}
		if !it.Valid() || !samePrefix(it.Key(), g.prefix) {
			return false, nil
		}
	}
	if deleted, err := atTombstone(it); deleted || err != nil {
		return deleted, err
	}
	return it.Next() && samePrefix(it.Key(), g.prefix), nil
}

// collect deletes the garbage of the current key. It returns false if it reached the step's limit
// first, in which case the next step resumes at the same key.
func (g *collector) collect() (more bool, err error) {
	g.r.key = append(g.r.key[:0], g.prefix...)
	g.r.key = appendVersion(g.r.key, g.a.Threshold)
	if !g.r.seekPrefix() {
		return true, wrapError("collecting garbage", g.r.it.Error())
	}
	newest, _, err := g.r.version()
	if err != nil {
		return false, err
	}
	newestKey := slices.Clone(g.r.it.Key())
	newestLen := storedLen(newest.ID, newest.Value)
	for older := 0; g.r.it.Next(); older++ {
		if g.res.Versions >= g.a.Deleted {
			return false, nil
		}
		lv := g.r.it.LazyValue()
		if err := g.delete(g.r.it.Key(), lv.Len()); err != nil {
			return false, err
		}
		// A few deletions behind a live version hardly slow down a scan, and need no early flush.
		if newest.Tombstone || older >= versionStepsMax {
			g.b.deletes++
		}
	}
	if err := g.r.it.Error(); err != nil {
		return false, wrapError("collecting garbage", err)
	}
	if !newest.Tombstone {
		return true, nil
	}
	newer, err := g.newerThanThreshold()
	if err != nil {
		return false, err
	}
	if !newer {
		g.res.Keys++
	}
	g.b.deletes++
	return true, g.delete(newestKey, newestLen)
}

// newerThanThreshold reports whether the current key has a version above the threshold.
func (g *collector) newerThanThreshold() (bool, error) {
	g.r.key = append(g.r.key[:0], g.prefix...)
	g.r.key = appendVersion(g.r.key, MaxTimestamp)
	if !g.r.seekPrefix() {
		return false, wrapError("collecting garbage", g.r.it.Error())
	}
	_, ts, err := splitDataKey(g.r.it.Key())
	return ts > g.a.Threshold, err
}

func (g *collector) delete(ek []byte, storedBytes int) error {
	g.res.Examined++
	g.res.Versions++
	g.res.Bytes += int64(len(ek) + storedBytes)
	err := g.b.b.DeleteSized(ek, uint32(storedBytes), nil) // the size tells Pebble which compactions free space
	if err == nil && storedBytes >= headFromBytes && g.b.e.indexes(ek[1:]) {
		err = g.b.deleteKey(headKeyOf(nil, ek))
	}
	return wrapError("collecting garbage", err)
}
