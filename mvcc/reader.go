package mvcc

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// Reader is a consistent point-in-time view of the store's versions, locks and replica states (rule
// D4). It pins the sstables and memtables that it reads, so it should be short-lived. It is not
// safe for concurrent use.
//
// Reader uses a Pebble iterator rather than a Pebble snapshot, because the excise that ingests a
// replica snapshot removes data from open Pebble snapshots but not from open iterators.
type Reader struct {
	e          *Engine
	it         *pebble.Iterator
	lastBatch  uint64 // number of the newest committed batch that the view surely includes
	key        []byte // current seek key
	bounded    bool
	background bool // the view serves no request, so its reads do not enlarge the block cache
	yield      func()
	meter      Meter
	room       [readerKeyBytes]byte // initial buffer for key
}

// readerKeyBytes is large enough for most engine keys, so a Reader usually needs only one
// allocation.
const readerKeyBytes = 96

// NewReader returns a view of the store's current state.
func (e *Engine) NewReader() (*Reader, error) {
	return e.newReader(&pebble.IterOptions{UseL6Filters: e.filtersFit()})
}

// newBackgroundReader is like NewReader, for a job that reads each block once.
func (e *Engine) newBackgroundReader() (*Reader, error) {
	r, err := e.NewReader()
	if err == nil {
		r.background = true
	}
	return r, err
}

func (e *Engine) newReader(o *pebble.IterOptions) (*Reader, error) {
	// The iterator may include more batches than lastBatch says, which only makes the view ignore
	// some cache entries. A number that was loaded afterward could name a batch that the iterator
	// lacks, and the view would then mix cached results of that batch with older data.
	lastBatch := e.versionCache.visible.Load() // must be loaded before the iterator is opened
	e.opts.Interleave.At(interleave.Opening)
	it, err := e.frozen.open(e.db, o)
	if err != nil {
		return nil, wrapError("opening a reader", err)
	}
	r := &Reader{e: e, it: it, lastBatch: lastBatch}
	r.key = r.room[:0]
	if e.opts.Deterministic {
		e.readers[r] = struct{}{}
	}
	e.opts.Interleave.At(interleave.Opening)
	return r, nil
}

// Close releases the Reader's resources.
func (r *Reader) Close() {
	if r.e.opts.Deterministic {
		delete(r.e.readers, r)
	}
	r.closeIterator(r.it)
	r.it = nil
}

// SetYield makes scans call fn every few hundred versions, so that the caller can pause them. The
// pauses should total no more than about a second, because a Reader should be short-lived. The
// default, nil, disables the calls.
func (r *Reader) SetYield(fn func()) { r.yield = fn }

func (r *Reader) setBounds(lo, hi []byte) {
	r.it.SetBounds(lo, hi)
	r.bounded = true
}

// seekPrefix seeks to the first engine key at or after r.key that has the same prefix.
func (r *Reader) seekPrefix() bool {
	if r.bounded {
		r.it.SetBounds(nil, nil)
		r.bounded = false
	}
	return r.it.SeekPrefixGE(r.key)
}

// nextPrefix replaces it.NextPrefix for the iterators of r, and overwrites r.key. If a block inside a
// range deletion of its own table is unreadable, NextPrefix skips that table's keys up to the end of
// the deletion before it fails (v2.1.7, pebble#5032). A read that stops earlier would miss them. So
// if any read of the store failed meanwhile, a seek repeats the step, and fails at once.
func (r *Reader) nextPrefix(it *pebble.Iterator) bool {
	from := it.Key()
	r.key = append(append(r.key[:0], from[:splitKey(from)]...), sentinel) // the immediate successor
	failed := r.e.health.failedReads.Load()
	ok := it.NextPrefix()
	if it.Error() == nil && r.e.health.failedReads.Load() != failed {
		return it.SeekGE(r.key)
	}
	return ok
}

// Get returns the newest version of k at or below ts, which may be a tombstone, or false if there
// is none. Pass MaxTimestamp to read the newest version.
func (r *Reader) Get(k kv.Key, ts kv.Timestamp) (Version, bool, error) { return r.lookup(k, ts, false) }

// Beginning is like Get for callers that need only the first 32 bytes of the value. It sets
// Version.Cut if the value is truncated.
func (r *Reader) Beginning(k kv.Key, ts kv.Timestamp) (Version, bool, error) {
	return r.lookup(k, ts, true)
}

func (r *Reader) lookup(k kv.Key, ts kv.Timestamp, mayCut bool) (Version, bool, error) {
	v, res := r.e.versionCache.get(k, ts, r.lastBatch, mayCut)
	if res == cacheHit {
		r.e.versionCache.hits.Add(1)
		return v, true, nil
	}
	r.e.versionCache.misses.Add(1)
	// Only a read of the newest version can fill the cache, so try that first. It is also the
	// answer unless the key was written after ts, which costs a second seek.
	if res == cacheMiss && ts != MaxTimestamp {
		var ok bool
		var err error
		if v, ok, err = r.get(k, MaxTimestamp, mayCut); err != nil || !ok || v.Timestamp <= ts {
			return v, ok, err
		}
	}
	return r.get(k, ts, mayCut)
}

// get is like lookup but always reads from Pebble. If ts is MaxTimestamp, it adds a whole value to
// the version cache.
func (r *Reader) get(k kv.Key, ts kv.Timestamp, mayCut bool) (Version, bool, error) {
	r.key = appendDataKey(r.key[:0], k, ts)
	if !r.seekPrefix() {
		return Version{}, false, wrapError("reading a key", r.it.Error())
	}
	if lv := r.it.LazyValue(); mayCut && lv.Len() >= headFromBytes && k.Keyspace().Revisioned() {
		if v, ok, err := r.head(); ok || err != nil {
			return v, ok, err
		}
		// The version has no head, and looking for one has moved the iterator. Seek again.
		return r.get(k, ts, false)
	}
	v, stored, err := r.version()
	if err != nil {
		return Version{}, false, err
	}
	if ts == MaxTimestamp {
		r.e.opts.Interleave.At(interleave.Reading)
		r.e.versionCache.add(k, v.Timestamp, stored, r.lastBatch, mayCut)
	}
	v.Value = clone(v.Value, v.Tombstone)
	return v, true, nil
}

// version decodes the version at the iterator's position. v.Value and stored alias the iterator's
// buffer.
func (r *Reader) version() (v Version, stored []byte, err error) {
	_, ts, err := splitDataKey(r.it.Key())
	if err != nil {
		return Version{}, nil, err
	}
	if stored, err = r.it.ValueAndErr(); err != nil {
		return Version{}, nil, wrapError("reading a value", err)
	}
	v, err = splitStored(stored)
	v.Timestamp = ts
	return v, stored, err
}

// clone copies a value. It returns nil only for a tombstone.
func clone(b []byte, tombstone bool) []byte {
	if tombstone {
		return nil
	}
	return append(make([]byte, 0, len(b)), b...)
}

// FindOutcome returns the timestamp of the version of k, newer than after, that transaction id
// wrote. Such a version of the anchor key proves that the transaction committed at that timestamp
// (rule I9).
func (r *Reader) FindOutcome(k kv.Key, id kv.TxID, after kv.Timestamp) (kv.Timestamp, bool, error) {
	invariant.Check(!id.IsZero(), "FindOutcome requires a transaction ID (key %x)", k)
	r.key = appendDataKey(r.key[:0], k, MaxTimestamp)
	for ok := r.seekPrefix(); ok; ok = r.it.Next() {
		v, _, err := r.version()
		if err != nil {
			return 0, false, err
		}
		if v.Timestamp <= after {
			return 0, false, nil
		}
		if v.ID == id {
			return v.Timestamp, true, nil
		}
	}
	return 0, false, wrapError("looking up a transaction outcome", r.it.Error())
}

// raw returns a copy of the value stored under exactly the given engine key.
func (r *Reader) raw(key []byte) ([]byte, bool, error) {
	r.key = append(r.key[:0], key...)
	if !r.seekPrefix() || !bytes.Equal(r.it.Key(), key) {
		return nil, false, wrapError("reading a record", r.it.Error())
	}
	v, err := r.it.ValueAndErr()
	if err != nil {
		return nil, false, wrapError("reading a record", err)
	}
	return clone(v, false), true, nil
}

// SystemGet returns an unversioned system record, or false if it does not exist.
func (e *Engine) SystemGet(key string) ([]byte, bool, error) {
	r, err := e.NewReader()
	if err != nil {
		return nil, false, err
	}
	defer r.Close()
	return r.raw(appendSystemKey(nil, key))
}

// SystemScan calls fn, in key order, for each system record whose key starts with prefix, and stops
// at the first error. The value is valid only during the call.
func (e *Engine) SystemScan(prefix string, fn func(key string, value []byte) error) error {
	r, err := e.NewReader()
	if err != nil {
		return err
	}
	defer r.Close()
	return r.SystemScan(prefix, fn)
}

// SystemScan is like Engine.SystemScan but reads from this view.
func (r *Reader) SystemScan(prefix string, fn func(key string, value []byte) error) error {
	r.setBounds(systemBounds(prefix))
	for ok := r.it.First(); ok; ok = r.it.Next() {
		key, err := splitSystemKey(r.it.Key())
		if err != nil {
			return err
		}
		v, err := r.it.ValueAndErr()
		if err != nil {
			return wrapError("reading system records", err)
		}
		if err := fn(key, v); err != nil {
			return err
		}
	}
	return wrapError("reading system records", r.it.Error())
}
