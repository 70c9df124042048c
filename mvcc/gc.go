package mvcc

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant"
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
	r, err := e.newBackgroundReader()
	if err != nil {
		return GCResult{}, err
	}
	defer r.Close()
	if a.Partition != 0 {
		// The span and threshold come from the same view as the versions, so they describe exactly
		// the data that the step sees (rule S18). If the replica is gone, there is nothing to do.
		own, ok, err := r.ReplicaState(a.Partition)
		if !ok {
			return GCResult{}, err
		}
		a.Span = own.Descriptor.Span.Clamp(a.Span)
		a.Threshold = min(a.Threshold, own.GC)
	}
	if a.Span.IsEmpty() || a.Threshold == 0 || a.Threshold == MaxTimestamp {
		return GCResult{}, nil
	}
	lifetimes, err := newLifetimeCollector(r, a.Span)
	if err != nil {
		return GCResult{}, err
	}
	defer lifetimes.close(r)
	g := collector{r: r, a: a, b: e.NewBatch(), lifetimes: lifetimes}
	g.b.basis = r
	// Change lists are ordered by revision, not by key, so only the last step of a span trims them.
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

// collector runs one step of garbage collection.
type collector struct {
	r      *Reader
	a      GCArgs
	b      *Batch
	res    GCResult
	prefix []byte // of the current key

	lifetimes lifetimeCollector
}

func (g *collector) run() error {
	g.r.setBounds(spanBounds(kindData, g.a.Span))
	it := g.r.it
	for ok := it.First(); ok; ok = it.Valid() {
		ek := it.Key()
		k, _, err := splitDataKey(ek)
		if err != nil {
			return err
		}
		if g.res.Examined >= g.a.Examined || g.res.Versions >= g.a.Deleted {
			g.res.Resume = slices.Clone(k)
			return nil
		}
		g.prefix = append(g.prefix[:0], ek[:splitKey(ek)]...)
		done, err := g.collect(it)
		if err != nil {
			return err
		}
		if !done {
			g.res.Resume = slices.Clone(g.prefix[1 : len(g.prefix)-1])
			return nil
		}
	}
	return wrapError("scanning for garbage", it.Error())
}

// atKey reports whether the iterator is at a version of the current key.
func (g *collector) atKey(it *pebble.Iterator) bool {
	return it.Valid() && samePrefix(it.Key(), g.prefix)
}

// skipRetained moves the iterator past the current key's versions above the threshold, and reports
// whether there were any.
func (g *collector) skipRetained(it *pebble.Iterator) (skipped bool, err error) {
	for steps := 0; g.atKey(it); steps++ {
		_, ts, err := splitDataKey(it.Key())
		g.res.Examined++
		if err != nil || ts <= g.a.Threshold {
			return steps > 0, err
		}
		if steps < versionStepsMax {
			it.Next()
		} else {
			g.r.key = appendVersion(append(g.r.key[:0], g.prefix...), g.a.Threshold)
			it.SeekGE(g.r.key)
		}
	}
	return true, nil
}

// collect deletes the garbage of the current key, and moves the iterator to the next key. It returns
// false if it reached the step's limit first, in which case the next step resumes at the same key.
func (g *collector) collect(it *pebble.Iterator) (done bool, err error) {
	newer, err := g.skipRetained(it)
	if err != nil || !g.atKey(it) {
		return true, err
	}
	deleted, err := atTombstone(it)
	if err != nil {
		return false, err
	}
	var tombstoneKey []byte
	newest := it.LazyValue()
	newestLen := newest.Len()
	if deleted {
		tombstoneKey = slices.Clone(it.Key())
	}
	// The iterator is at the version that a read at the threshold sees, and all older ones are
	// garbage. If the step ends among them, that version remains and still hides the rest. Deleting
	// a tombstone first would bring the key back with an older value.
	for older := 0; it.Next() && g.atKey(it); older++ {
		if g.res.Versions >= g.a.Deleted {
			return false, nil
		}
		value := it.LazyValue()
		if err := g.delete(it.Key(), value.Len()); err != nil {
			return false, err
		}
		// A few deletions behind a live version hardly slow down a scan, and need no early flush.
		if deleted || older >= versionStepsMax {
			g.b.deletes++
		}
	}
	// The tombstone goes last, and only if no error has hidden an older version.
	if err := it.Error(); err != nil || !deleted {
		return true, wrapError("collecting garbage", err)
	}
	if !newer {
		g.res.Keys++
	}
	g.b.deletes++
	return true, g.delete(tombstoneKey, newestLen)
}

func (g *collector) delete(ek []byte, storedBytes int) error {
	if invariant.Expensive {
		k, ts, err := splitDataKey(ek) // a key that cannot be decoded is damage, not a broken invariant
		invariant.Check(err != nil || ts <= g.a.Threshold,
			"garbage collection deletes the version of key %x at %v, above the threshold %v", k, ts, g.a.Threshold)
	}
	g.res.Examined++
	g.res.Versions++
	g.b.grown.added--
	g.res.Bytes += int64(len(ek) + storedBytes)
	err := g.b.b.DeleteSized(ek, uint32(storedBytes), nil) // the size tells Pebble which compactions free space
	if err == nil && storedBytes >= headFromBytes && g.b.e.indexes(ek[1:]) {
		err = g.b.deleteKey(headKeyOf(nil, ek))
	}
	if err == nil {
		err = g.lifetimes.delete(g.b, ek)
	}
	return wrapError("collecting garbage", err)
}
