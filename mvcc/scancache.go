package mvcc

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// scanCache caches the spans that short scans have read recently. In Pebble, each such scan seeks
// in every level and steps over old versions, and a scan of a hash keyspace does so for every
// bucket. A write evicts the cached span that contains its key.
//
// Batch numbers come from versionCache, whose invariants also apply here. A span is evicted before
// a batch that writes into it becomes visible, and it is added only if no batch has written a
// version since the Reader was opened.
type scanCache struct {
	mu          sync.Mutex
	cachedSpans *btree.BTreeG[*cachedSpan] // disjoint, ordered by end key; may be nil
	probe       cachedSpan
	hand        kv.Key // eviction cursor; the span after it is evicted next
	written     uint64 // number of the last batch that wrote a version, even if still committing
	bytes, max  int
	gaps        uint // gaps that scans have met while the cache was full
	lookups     lookupCounter
}

// cachedSpan holds the newest version of every key in a span, including tombstones. It is immutable
// once it is in the cache.
type cachedSpan struct {
	span   kv.Span
	rows   []byte // per row: key (bytes), timestamp (8), stored value (bytes)
	newest kv.Timestamp
	batch  uint64 // views that include the batch with this number may use the span
}

const (
	cachedScanKeysMax  = 128      // scans with a higher key limit bypass the cache
	cachedSpanBytesMax = 16 << 10 // maximum size of cachedSpan.rows
	cachedSpanOverhead = 128      // bytes charged per span in addition to its bounds and rows
	// A full cache admits one span in this many. Copying and evicting spans costs a tenth of a scan,
	// and gains nothing if the scanned data is far larger than the cache.
	cachedSpanAdmitEvery = 8
)

// spanBufferPool holds buffers in which rows are collected until their total size is known.
var spanBufferPool = sync.Pool{New: func() any { return new([cachedSpanBytesMax]byte) }}

func (x *cachedSpan) size() int {
	return cachedSpanOverhead + len(x.span.Start) + len(x.span.End) + cap(x.rows)
}

// from returns the cached span that contains k, or else the next one, or nil. c.mu must be held.
func (c *scanCache) from(k kv.Key) (found *cachedSpan) {
	if c.cachedSpans == nil {
		return nil
	}
	c.probe.span.End = append(append(c.probe.span.End[:0], k...), 0)
	c.cachedSpans.AscendGreaterOrEqual(&c.probe, func(x *cachedSpan) bool {
		found = x
		return false
	})
	return found
}

func (c *scanCache) find(k kv.Key) *cachedSpan {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.from(k)
}

// admits reports whether a scan should collect a span that the cache lacks.
func (c *scanCache) admits() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes < c.max-c.max/16 {
		return true
	}
	c.gaps++
	return c.gaps%cachedSpanAdmitEvery == 0
}

func (c *scanCache) add(x *cachedSpan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if next := c.from(x.span.Start); c.written > x.batch || next != nil && next.span.Overlaps(x.span) {
		return
	}
	if c.cachedSpans == nil {
		c.cachedSpans = btree.NewG(16, func(a, b *cachedSpan) bool { return bytes.Compare(a.span.End, b.span.End) < 0 })
	}
	c.cachedSpans.ReplaceOrInsert(x)
	c.bytes += x.size()
	for c.bytes > c.max {
		old := c.from(c.hand)
		c.hand = nil
		if old != nil {
			c.hand = old.span.End
			c.drop(old)
		}
	}
}

func (c *scanCache) drop(x *cachedSpan) {
	c.cachedSpans.Delete(x)
	c.bytes -= x.size()
}

// write evicts the span that contains k, because batch n writes or deletes a version of k.
func (c *scanCache) write(n uint64, k kv.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written = n
	if x := c.from(k); x != nil && x.span.Contains(k) {
		c.drop(x)
	}
}

// clear empties the cache. It must be called before batch n becomes visible.
func (c *scanCache) clear(n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cachedSpans = nil
	c.bytes = 0
	c.written = n
}

// serves reports whether a scan is eligible for the cache. Filling the cache reads whole values, so
// scans that need less bypass it.
func (c *scanCache) serves(a *ScanArgs) bool {
	return c.max > 0 && a.Keys <= cachedScanKeysMax && !a.Reverse && a.After == 0 && !a.KeysOnly && !a.CountOnly &&
		len(a.Span.End) > 0 && a.ValueBytes == 0
}

// fromCache adds rows from the scan cache to the page. seen is the number of the newest batch in
// the scan's view. If done is false, s.a.Span is the remainder that must be read from Pebble, and
// s.gap, if set, is the uncached span to collect during that read.
func (s *scan) fromCache(c *scanCache, seen uint64) (done bool, err error) {
	for left := &s.a.Span; !left.IsEmpty(); {
		x := c.find(left.Start)
		if x == nil || !x.span.Contains(left.Start) {
			if !c.admits() {
				return false, nil
			}
			s.gap = &cachedSpan{span: *left, batch: seen}
			if x != nil && left.Contains(x.span.Start) {
				s.gap.span.End = x.span.Start
			}
			return false, nil
		}
		if x.batch > seen || x.newest > s.a.Timestamp {
			return false, nil
		}
		if err := s.readCachedSpan(x); err != nil || s.resume != nil {
			return true, err
		}
		left.Start = x.span.End
	}
	return true, nil
}

func (s *scan) readCachedSpan(x *cachedSpan) error {
	s.shared = true
	defer func() { s.shared = false }()
	for in := codec.NewReader(x.rows); len(in.Rest()) > 0; {
		k, ts, stored := kv.Key(in.Bytes()), kv.Timestamp(in.Uint64()), in.Bytes()
		if bytes.Compare(k, s.a.Span.End) >= 0 {
			break
		}
		if bytes.Compare(k, s.a.Span.Start) < 0 {
			continue
		}
		s.observe(ts)
		more, err := s.candidate(k, ts, stored)
		if !more {
			s.resume = slices.Clone(k)
			return err
		}
	}
	return nil
}

// note adds the version at the iterator's position, the newest version of k, to s.gap, the span
// being collected for the scan cache. If the version would exceed cachedSpanBytesMax or cannot be
// read, that span is truncated before k.
func (s *scan) note(k kv.Key, ts kv.Timestamp) {
	x := s.gap
	if x == nil || bytes.Compare(k, x.span.End) >= 0 {
		return
	}
	if lv := s.it.LazyValue(); len(x.rows)+len(k)+lv.Len() <= cachedSpanBytesMax {
		if stored, err := s.it.ValueAndErr(); err == nil {
			x.rows = kv.AppendBytes(binary.BigEndian.AppendUint64(kv.AppendBytes(x.rows, k), uint64(ts)), stored)
			x.newest = max(x.newest, ts)
			return
		}
	}
	x.span.End = slices.Clone(k)
}

// fillGap adds the span that the scan has collected in s.gap to the scan cache. If the page ended
// early, the span is cut off just after the resume key.
func (s *scan) fillGap(c *scanCache) {
	x := s.gap
	if s.resume != nil && x.span.Contains(s.resume) {
		x.span.End = s.resume.Next()
	}
	if !x.span.IsEmpty() {
		x.span.Start = slices.Clone(x.span.Start)
		x.span.End = slices.Clone(x.span.End)
		x.rows = append([]byte(nil), x.rows...)
		c.add(x)
	}
}
