package mvcc

import (
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// ScanArgs specifies a scan. The fields have the same meaning as in kv.Scan.
type ScanArgs struct {
	Span      kv.Span
	Timestamp kv.Timestamp // MaxTimestamp reads the newest versions
	// After, if not zero, omits keys whose version is at or below it. Deleted keys are then
	// returned as rows with Version 0.
	After     kv.Timestamp
	Reverse   bool
	KeysOnly  bool
	CountOnly bool
	Lifetimes bool // sets kv.Row.Life, without its Ends
	// ValueBytes, if not zero, truncates each value to this length. The limits apply to the
	// truncated values.
	ValueBytes int
	Keys       int // maximum number of rows; 0 means kv.ScanPageKeysMax
	Bytes      int // maximum total size of keys and values; 0 means kv.ScanPageBytesMax
	// Newest, if not nil, is raised to the newest timestamp among the page's versions, including
	// tombstones. It may also be raised to the timestamp of the first key after the page or of a
	// tombstone near the span.
	Newest *kv.Timestamp
	// Size, if not nil, grows by the bytes of the keys and values that a forward scan with CountOnly
	// counts (see valueSize).
	Size *int64
	// Fill lifts ScanExaminedMax. A page then has a resume key only if it is full and another row
	// follows, however many deleted keys lie between them.
	Fill bool
}

// ScanExaminedMax limits the versions that one Scan examines. A page that encounters more deleted
// or overwritten versions ends early with a resume key.
const ScanExaminedMax = 1 << 20

// yieldEvery is the number of versions that a scan examines between calls of the Reader's yield
// function. They take about 0.1 ms.
const yieldEvery = 256

// Limits for stepping through the versions of a key, beyond which a seek is cheaper.
const (
	versionStepsMax = 4
	// reverseStepsMax limits the versions of one key that a reverse scan steps through before it
	// seeks. It is higher than versionStepsMax because stepping in reverse saves two seeks.
	reverseStepsMax = 12
	// copyBytesMax is the value size above which a reverse scan seeks directly to the visible
	// version instead of copying each candidate.
	copyBytesMax = 4 << 10
)

// Scan returns one page of the rows in a span as of a timestamp. The first row is returned even if
// it exceeds the byte limit.
//
// resume is nil if the span is exhausted. Otherwise it is the start of the remaining span in a
// forward scan, or its exclusive end in a reverse scan.
func (r *Reader) Scan(a ScanArgs) (rows []kv.Row, resume kv.Key, count int64, err error) {
	if a.Fill {
		return r.scan(a, math.MaxInt)
	}
	return r.scan(a, ScanExaminedMax)
}

func (r *Reader) scan(a ScanArgs, examinedMax int) (rows []kv.Row, resume kv.Key, count int64, err error) {
	if a.Span.IsEmpty() || a.After != 0 && a.After >= min(a.Timestamp, MaxTimestamp-1) {
		return nil, nil, 0, nil
	}
	if a.Timestamp == 0 {
		return nil, nil, 0, kv.Errorf(kv.Internal, "scan has no timestamp; report this as a bug")
	}
	s := scan{it: r.it, a: a, left: examinedMax, yield: r.yield, yieldAt: examinedMax - yieldEvery}
	if s.a.Keys <= 0 || s.a.Keys > kv.ScanPageKeysMax {
		s.a.Keys = kv.ScanPageKeysMax
	}
	if s.a.Bytes <= 0 || s.a.Bytes > kv.ScanPageBytesMax {
		s.a.Bytes = kv.ScanPageBytesMax
	}
	s.heads = newHeadReader(r, &a)
	defer s.heads.close()
	runs := &r.e.versionCache.dead
	// A scan with After returns deleted keys as rows, so it must not skip them. It also skips old
	// blocks, and so could mistake a span with live keys for a run of tombstones. An empty bound is
	// excluded because cut and the runs use the bounds as keys, where an empty end means no limit.
	if a.After != 0 || len(a.Span.Start) == 0 || len(a.Span.End) == 0 || runs.keysMin == 0 {
		runs = nil
	}
	s.runDetector = runDetector{runs: runs, reverse: a.Reverse, run: deadRun{batch: r.lastBatch}}
	for left, first := a.Span, true; ; first = false {
		r.e.opts.Interleave.At(interleave.Reading)
		var skipped kv.Timestamp
		if runs != nil {
			s.a.Span, left, skipped = runs.cut(left, a.Reverse, r.lastBatch, a.Timestamp)
			s.runDetector.start(s.a.Span, !first && skipped != 0)
		}
		if err := s.pass(r); err != nil {
			return nil, nil, 0, err
		}
		if skipped == 0 || s.resume != nil {
			break
		}
		runs.lookups.hits.Add(1)
		// The page depends on the skipped tombstones just as if it had read them.
		s.observe(skipped)
	}
	if s.runDetector.aged != 0 {
		runs.merge(a.Span, s.runDetector.aged)
	}
	return s.rows, s.resume, s.count, nil
}

// pass reads s.a.Span until it is exhausted or the page is full.
func (s *scan) pass(r *Reader) (err error) {
	if s.a.Span.IsEmpty() {
		return nil
	}
	if lo, hi := spanBounds(kindData, s.a.Span); s.a.After == 0 {
		r.setBounds(lo, hi)
	} else { // skip blocks without newer versions
		newer := filters(newerThan(s.a.After))
		s.it, err = r.clone(&pebble.IterOptions{LowerBound: lo, UpperBound: hi, PointKeyFilters: newer})
		if err != nil {
			return err
		}
		defer r.closeIterator(s.it)
	}
	if s.a.Reverse {
		err = s.reverse()
	} else {
		err = s.forward(r)
	}
	if err == nil {
		err = wrapError("scanning", s.it.Error())
	}
	r.e.opts.Interleave.At(interleave.Reading)
	if err == nil && s.resume == nil {
		s.runDetector.bridge()
	}
	s.runDetector.stop()
	return err
}

// scan holds the state of one Scan call.
type scan struct {
	it     *pebble.Iterator
	a      ScanArgs
	rows   []kv.Row
	resume kv.Key
	count  int64
	bytes  int
	left   int    // versions that may still be examined
	prefix []byte // engine key prefix of the current key
	stored []byte // stored value of the candidate version in a reverse scan
	arena  []byte // buffer into which rows are copied
	heads  headReader

	runDetector runDetector
	hidden      bool // the current key may have a version above the read timestamp

	yield   func()
	yieldAt int // the next yield is due when the field left has fallen to this value
}

// maybeYield calls the Reader's yield function once every yieldEvery versions.
func (s *scan) maybeYield() {
	if s.left <= s.yieldAt && s.yield != nil {
		s.yieldAt = s.left - yieldEvery
		s.yield()
	}
}

func (s *scan) forward(r *Reader) error {
	for ok := s.it.First(); ok; {
		k, ts, err := splitDataKey(s.it.Key())
		if err != nil {
			return err
		}
		s.left--
		if s.left < 0 {
			s.resume = slices.Clone(k)
			return nil
		}
		s.maybeYield()
		s.hidden = ts > s.a.Timestamp
		if s.hidden {
			s.runDetector.stop()
			found, err := s.olderForward()
			if err != nil {
				return err
			}
			if !found {
				ok = s.it.Valid()
				continue
			}
			if k, ts, err = splitDataKey(s.it.Key()); err != nil {
				return err
			}
		}
		s.observe(ts)
		more, err := s.addCurrent(k, ts)
		if err != nil {
			return err
		}
		if !more {
			s.resume = slices.Clone(k)
			return nil
		}
		ok = r.nextPrefix(s.it)
	}
	return nil
}

// olderForward advances from a version above the read timestamp to the visible version of the same
// key. If there is none, it advances to the next key and returns false.
func (s *scan) olderForward() (found bool, err error) {
	ek := s.it.Key()
	s.prefix = append(s.prefix[:0], ek[:splitKey(ek)]...)
	for range versionStepsMax {
		s.left--
		if !s.it.Next() || !samePrefix(s.it.Key(), s.prefix) {
			return false, nil
		}
		_, ts, err := splitDataKey(s.it.Key())
		if err != nil || ts <= s.a.Timestamp {
			return err == nil, err
		}
	}
	ok := s.seekVersion()
	return ok && samePrefix(s.it.Key(), s.prefix), nil
}

// seekVersion seeks to the visible version of the current key, or past the key if there is none.
func (s *scan) seekVersion() bool {
	n := len(s.prefix)
	s.prefix = appendVersion(s.prefix, s.a.Timestamp)
	ok := s.it.SeekGE(s.prefix)
	s.prefix = s.prefix[:n]
	return ok
}

// addCurrent adds the version at the iterator's position to the page. It returns false if the page
// is full.
func (s *scan) addCurrent(k kv.Key, ts kv.Timestamp) (more bool, err error) {
	if ts <= s.a.After {
		return true, nil
	}
	if s.a.Size != nil {
		return s.addSized(k, ts)
	}
	if s.skipsValues() {
		if lv := s.it.LazyValue(); lv.Len() > tombstoneBytesMax {
			return s.row(k, ts, nil), nil
		}
	}
	b, err := s.heads.valueAt(s.it)
	if err != nil {
		return false, err
	}
	return s.candidate(k, ts, b)
}

// skipsValues reports whether the scan needs nothing from the stored values of live keys.
func (s *scan) skipsValues() bool { return s.a.CountOnly || s.a.KeysOnly && !s.a.Lifetimes }

// candidate decodes the visible version of k and adds it to the page. It returns false if the page
// is full.
func (s *scan) candidate(k kv.Key, ts kv.Timestamp, stored []byte) (more bool, err error) {
	v, err := splitStored(stored)
	if err != nil {
		return false, err
	}
	if v.Tombstone {
		// A tombstone below a newer version does not show that the key is dead for later readers.
		if !s.hidden {
			s.runDetector.dead(k, ts)
		}
		if s.a.After == 0 || k.IsOutcomeKey() {
			return true, nil
		}
		return s.row(k, 0, nil), nil
	}
	if n := s.a.ValueBytes; n > 0 && len(v.Value) > n {
		v.Value = v.Value[:n]
	}
	more = s.row(k, ts, v.Value)
	if more && s.a.Lifetimes && !s.a.CountOnly && !v.Life.IsZero() {
		s.rows[len(s.rows)-1].Life = &kv.RowLifetime{Lifetime: v.Life.Of(ts)}
	}
	return more, nil
}

// observe raises ScanArgs.Newest to ts, the timestamp of a version on which the page depends.
func (s *scan) observe(ts kv.Timestamp) {
	if s.a.Newest != nil {
		*s.a.Newest = max(*s.a.Newest, ts)
	}
}

// row appends a row to the page. It returns false if the row would exceed the page's key or byte
// limit.
func (s *scan) row(k kv.Key, ts kv.Timestamp, value []byte) (more bool) {
	s.runDetector.stop()
	size := len(k)
	if !s.a.KeysOnly {
		size += len(value)
	}
	if s.a.CountOnly {
		size = 0
	}
	if s.count > 0 && (s.count >= int64(s.a.Keys) || s.bytes+size > s.a.Bytes) {
		return false
	}
	s.count++
	s.bytes += size
	if s.a.CountOnly {
		return true
	}
	if n := len(s.rows); n == cap(s.rows) {
		// Grow in large steps, up to the expected size of the page. append would allocate five times that.
		expected := s.a.Bytes/max(s.bytes/(n+1), 1) + n/4
		s.rows = slices.Grow(s.rows, min(max(min(4*n, expected), rowsCapacity, n+1), s.a.Keys)-n)
	}
	row := kv.Row{Key: s.copy(k), Version: ts}
	if !s.a.KeysOnly {
		row.Value = s.copy(value)
	}
	s.rows = append(s.rows, row)
	return true
}

// Rows are copied into shared arenas, because two allocations per row would cost more than reading
// the row.
const (
	arenaBytesMin = 4 << 10
	arenaBytesMax = 64 << 10
	rowsCapacity  = 32 // initial capacity of a page's slice of rows
)

func (s *scan) copy(b []byte) []byte {
	if len(b) >= BlobValueBytesDefault {
		return slices.Clip(slices.Clone(b)) // a separate allocation avoids zeroing the memory first
	}
	if len(b) > cap(s.arena)-len(s.arena) {
		n := min(max(2*cap(s.arena), arenaBytesMin), arenaBytesMax)
		s.arena = make([]byte, 0, max(n, len(b)))
	}
	n := len(s.arena)
	s.arena = append(s.arena, b...)
	return s.arena[n:len(s.arena):len(s.arena)]
}

// reverse scans backward, so it encounters the oldest version of each key first.
func (s *scan) reverse() error {
	for ok := s.it.Last(); ok; {
		ek := s.it.Key()
		s.prefix = append(s.prefix[:0], ek[:splitKey(ek)]...)
		k := kv.Key(s.prefix[1 : len(s.prefix)-1])
		if s.left <= 0 {
			s.resume = k.Next()
			return nil
		}
		s.maybeYield()
		ts, left, err := s.newestBackward()
		if err != nil {
			return err
		}
		if s.hidden {
			s.runDetector.stop()
		}
		if ts > s.a.After {
			s.observe(ts)
			more, err := s.take(k, ts)
			if err != nil {
				return err
			}
			if !more {
				s.resume = k.Next()
				return nil
			}
		}
		if left {
			ok = s.it.Valid()
		} else {
			ok = s.it.SeekLT(s.prefix)
		}
	}
	return nil
}

// take adds the version that a reverse scan has saved in s.stored to the page. It returns false if
// the page is full.
func (s *scan) take(k kv.Key, ts kv.Timestamp) (more bool, err error) {
	return s.candidate(k, ts, s.stored)
}

// newestBackward starts at the oldest version of a key, finds the visible version and saves its
// stored value in s.stored. ts is 0 if no version is visible. left reports whether the iterator has
// already moved to the previous key.
func (s *scan) newestBackward() (ts kv.Timestamp, left bool, err error) {
	// A reverse scan meets the newest version last. Only stepping off the key proves that none lies
	// above the read timestamp, so hidden stays set on the paths that seek.
	s.hidden = true
	for range reverseStepsMax {
		s.left--
		_, t, err := splitDataKey(s.it.Key())
		if err != nil {
			return 0, false, err
		}
		if t > s.a.Timestamp {
			return ts, s.leaveBackward(), nil
		}
		if lv := s.it.LazyValue(); lv.Len() > copyBytesMax {
			break
		}
		if err := s.keep(); err != nil {
			return 0, false, err
		}
		ts = t
		if !s.it.Prev() || !samePrefix(s.it.Key(), s.prefix) {
			s.hidden = false
			return ts, true, nil
		}
	}
	s.left--
	if !s.seekVersion() || !samePrefix(s.it.Key(), s.prefix) {
		return 0, false, wrapError("scanning", s.it.Error())
	}
	if _, ts, err = splitDataKey(s.it.Key()); err != nil {
		return 0, false, err
	}
	return ts, false, s.keep()
}

// leaveBackward tries to reach the previous key in a few steps, which is cheaper than a seek, and
// reports whether it succeeded.
func (s *scan) leaveBackward() (left bool) {
	for range versionStepsMax {
		s.left--
		if !s.it.Prev() || !samePrefix(s.it.Key(), s.prefix) {
			return true
		}
	}
	return false
}

func (s *scan) keep() error {
	if s.skipsValues() {
		if lv := s.it.LazyValue(); lv.Len() > tombstoneBytesMax {
			s.stored = append(s.stored[:0], 0) // the value is not needed, so store an empty one that is not a tombstone
			return nil
		}
	}
	b, err := s.heads.valueAt(s.it)
	if err != nil {
		return err
	}
	if n := 1 + idBytes + kv.LifetimeBytesMax + s.a.ValueBytes; s.a.ValueBytes > 0 && len(b) > n {
		b = b[:n]
	}
	s.stored = append(s.stored[:0], b...)
	return nil
}
