package mvcc

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/kv/codec"
)

// scanCache has what short scans have read lately, above the engine. There each of them seeks in every level and steps over older
// versions, and one over a hash keyspace does so in every bucket. A write drops the stretch that its key lies in.
//
// Batches are numbered by versionCache, whose invariants hold here too: a stretch is dropped before a batch that writes into it can
// be seen, and added only if no batch after the reader's has written a version.
type scanCache struct {
	mu          sync.Mutex
	cachedSpans *btree.BTreeG[*cachedSpan] // by their ends; none overlap. nil: there are none
	probe       cachedSpan
	hand        kv.Key // the stretch behind it is the next one to make room
	written     uint64 // the newest batch that wrote a version, in the engine or on its way there
	bytes, max  int
}

// stretch is the newest version of every key of a span, deletions included. Once it is in the cache it never changes.
type cachedSpan struct {
	span   kv.Span
	rows   []byte // each: key (bytes), timestamp (8), the value as stored (bytes)
	newest kv.Timestamp
	batch  uint64 // from which on it holds
}

const (
	scanCacheShare     = 2        // the version cache is so many times as large
	cachedScanKeysMax  = 128      // the longest limit of a scan that uses the cache
	cachedSpanBytesMax = 16 << 10 // of rows
	cachedSpanOverhead = 128      // bytes
)

// stretchRoom is where rows are gathered until their length is known.
var spanBufferPool = sync.Pool{New: func() any { return new([cachedSpanBytesMax]byte) }}

func (x *cachedSpan) size() int {
	return cachedSpanOverhead + len(x.span.Start) + len(x.span.End) + cap(x.rows)
}

// from is the stretch that has a key, or else the next one; nil: there is none. It runs under mu.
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
	for c.bytes += x.size(); c.bytes > c.max; {
		old := c.from(c.hand)
		if c.hand = nil; old != nil {
			c.hand = old.span.End
			c.drop(old)
		}
	}
}

func (c *scanCache) drop(x *cachedSpan) {
	c.cachedSpans.Delete(x)
	c.bytes -= x.size()
}

// write notes that batch n writes or removes a version of a key.
func (c *scanCache) write(n uint64, k kv.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written = n
	if x := c.from(k); x != nil && x.span.Contains(k) {
		c.drop(x)
	}
}

// clear empties the cache, before batch n can be seen.
func (c *scanCache) clear(n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cachedSpans, c.bytes, c.written = nil, 0, n
}

// serves reports whether a scan is one for the cache.
func (c *scanCache) serves(a *ScanArgs) bool {
	return c.max > 0 && a.Keys <= cachedScanKeysMax && !a.Reverse && a.After == 0 && !a.KeysOnly && !a.CountOnly &&
		len(a.Span.End) > 0 && !a.Span.Start.Keyspace().Revisioned()
}

// fromCache takes rows as far as the cache has them for the view that shows batch seen. Unless the page is done, the span is what
// is left for the engine, and the gap in the cache is to be filled on the way.
func (s *scan) fromCache(c *scanCache, seen uint64) (done bool, err error) {
	for left := &s.a.Span; !left.IsEmpty(); {
		x := c.find(left.Start)
		if x == nil || !x.span.Contains(left.Start) {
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
		if !s.a.Span.Contains(k) {
			continue
		}
		s.observe(ts)
		if more, err := s.candidate(k, ts, stored); !more {
			s.resume = slices.Clone(k)
			return err
		}
	}
	return nil
}

// note adds the newest version of a key, at which the iterator stands, to the gap. The gap ends before one that it cannot take.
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

// fillGap gives the cache what the engine had. The key at which a page ends was noted, too.
func (s *scan) fillGap(c *scanCache) {
	x := s.gap
	if s.resume != nil && x.span.Contains(s.resume) {
		x.span.End = s.resume.Next()
	}
	if !x.span.IsEmpty() {
		x.span.Start, x.span.End, x.rows = slices.Clone(x.span.Start), slices.Clone(x.span.End), append([]byte(nil), x.rows...)
		c.add(x)
	}
}
