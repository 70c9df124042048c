package mvcc

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// deadRuns caches spans in which every key is deleted, so that scans can skip the tombstones (rule
// S13). For example, the head of a queue has a tombstone for every item dequeued within the
// retention period.
//
// Batch numbers come from versionCache. A write into a run splits the run before the batch becomes
// visible. A scan that finds a run first claims the span, which succeeds only if no batch was
// committed after the scan's Reader was opened. Later writes shrink the claim, so the scan may take
// arbitrarily long.
type deadRuns struct {
	mu      sync.Mutex
	runs    []deadRun // sorted and disjoint
	claims  []*claim
	written uint64 // number of the newest batch that is committed or being committed
	bytes   int
	keysMin int // minimum consecutive tombstones in a run; 0 disables the cache
	lookups lookupCounter
}

// deadRun is a span in which the newest version of every key is a tombstone. Garbage collection
// preserves this property, because it removes a key's tombstone last.
type deadRun struct {
	span   kv.Span
	newest kv.Timestamp // upper bound on the tombstones' timestamps
	batch  uint64       // views that include the batch with this number may use the run
	keys   int          // estimated number of keys
}

// claim is a span in which a scan is collecting a run of tombstones. Writes shrink it, so it covers
// only keys that have not been written since the scan's Reader was opened.
type claim struct {
	span    kv.Span
	reverse bool // the scan started at the end of the span
}

const (
	deadRunKeysMin   = 32
	deadRunsBytesMax = 1 << 20
	deadRunOverhead  = 128 // bytes charged per run in addition to its two bounds
)

func (x *deadRun) size() int { return deadRunOverhead + len(x.span.Start) + len(x.span.End) }

// after returns the index of the first run that ends after k. d.mu must be held.
func (d *deadRuns) after(k kv.Key) int {
	return sort.Search(len(d.runs), func(i int) bool { return bytes.Compare(d.runs[i].span.End, k) > 0 })
}

// cut splits s around the first cached run of tombstones, in scan direction, that a read at ts may
// skip. seen is the number of the newest batch in the read's view. near and far are the parts of s
// before and after the run. newest is the run's newest timestamp, or 0 if there is no such run.
func (d *deadRuns) cut(s kv.Span, reverse bool, seen uint64, ts kv.Timestamp) (near, far kv.Span, newest kv.Timestamp) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, step := d.after(s.Start), 1
	if reverse {
		i = sort.Search(len(d.runs), func(i int) bool {
			return len(s.End) > 0 && bytes.Compare(d.runs[i].span.Start, s.End) >= 0
		}) - 1
		step = -1
	}
	for ; !s.IsEmpty() && i >= 0 && i < len(d.runs) && d.runs[i].span.Overlaps(s); i += step {
		if x := &d.runs[i]; x.batch <= seen && x.newest <= ts {
			skipped := x.span.Clamp(s)
			near, far = kv.Span{Start: s.Start, End: skipped.Start}, kv.Span{Start: skipped.End, End: s.End}
			if reverse {
				near, far = far, near
			}
			return near, far, x.newest
		}
	}
	return s, kv.Span{}, 0
}

// begin records that batch n is about to be committed. It reports whether write must be called for
// the batch's keys.
func (d *deadRuns) begin(n uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.written = n
	return len(d.runs)+len(d.claims) > 0
}

// write removes k, which is getting a new version, from all cached tombstone runs and from the
// spans that scans have claimed.
func (d *deadRuns) write(k kv.Key) {
	d.mu.Lock()
	defer d.mu.Unlock()
	// A claim keeps the side of k from which its scan started, because that is where the tombstones
	// that led to the claim are. The other side may hold none.
	for _, c := range d.claims {
		switch {
		case !c.span.Contains(k):
		case c.reverse:
			c.span.Start = k.Next()
		default:
			c.span.End = slices.Clone(k)
		}
	}
	if i := d.after(k); i < len(d.runs) && d.runs[i].span.Contains(k) {
		lower := d.remove(i)
		// The position of k among the run's keys is unknown, so each side is assumed to have half
		// of them. A run that is split repeatedly thus falls below keysMin, and insert discards it.
		lower.keys /= 2
		upper := lower
		lower.span.End = slices.Clone(k)
		upper.span.Start = k.Next()
		d.insert(lower)
		d.insert(upper)
	}
}

func (d *deadRuns) remove(i int) deadRun {
	x := d.runs[i]
	d.runs = slices.Delete(d.runs, i, i+1)
	d.bytes -= x.size()
	return x
}

// insert adds a run, which must not overlap another run. If the cache is full, it evicts the runs
// with the fewest keys.
func (d *deadRuns) insert(x deadRun) {
	if x.span.IsEmpty() || x.keys < d.keysMin {
		return
	}
	d.runs = slices.Insert(d.runs, d.after(x.span.Start), x)
	d.bytes += x.size()
	for d.bytes > deadRunsBytesMax {
		shortest := slices.MinFunc(d.runs, func(a, b deadRun) int { return cmp.Compare(a.keys, b.keys) })
		d.remove(d.after(shortest.span.Start))
	}
}

// clear removes all runs and claims. It must be called before batch n becomes visible.
func (d *deadRuns) clear(n uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs = nil
	d.claims = nil
	d.bytes = 0
	d.written = n
}

// claim starts tracking writes to s for a scan that has found a run of tombstones there. seen is
// the number of the newest batch in the scan's view. claim returns nil if a later batch has begun,
// because the view may have missed a write.
func (d *deadRuns) claim(s kv.Span, reverse bool, seen uint64) *claim {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.written > seen {
		return nil
	}
	c := &claim{span: s, reverse: reverse}
	d.claims = append(d.claims, c)
	return c
}

// settle releases claim c and caches the part of the tombstone run x that was not written in the
// meantime, unless that part overlaps an existing run.
func (d *deadRuns) settle(c *claim, x deadRun) {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := slices.Index(d.claims, c)
	// clear has dropped the claim, so the scan may have seen data that has since been replaced.
	if at < 0 {
		return
	}
	d.claims = slices.Delete(d.claims, at, at+1)
	x.span = c.span.Clamp(x.span)
	if x.span.IsEmpty() {
		return
	}
	i := d.after(x.span.Start)
	if i < len(d.runs) && d.runs[i].span.Overlaps(x.span) {
		return
	}
	x.span = kv.Span{Start: slices.Clone(x.span.Start), End: slices.Clone(x.span.End)}
	d.insert(x)
}

// merge joins the adjacent runs in s whose tombstones are all below ts. Newer runs stay separate,
// because a merged run takes the newest timestamp of its parts, and in-flight transactions that read
// at older timestamps could not skip it.
func (d *deadRuns) merge(s kv.Span, ts kv.Timestamp) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := d.after(s.Start); i+1 < len(d.runs) && d.runs[i+1].span.Overlaps(s); {
		a, b := d.runs[i], d.runs[i+1]
		if max(a.newest, b.newest) >= ts || !bytes.Equal(a.span.End, b.span.Start) {
			i++
			continue
		}
		d.remove(i)
		d.remove(i)
		span := kv.Span{Start: a.span.Start, End: b.span.End}
		d.insert(deadRun{span, max(a.newest, b.newest), max(a.batch, b.batch), a.keys + b.keys})
	}
}

// runDetector observes the passes of a scan, each of which reads the keys between two cached runs,
// and adds long sequences of tombstones to deadRuns. The zero value does nothing.
//
// A run ends at its last tombstone, so that puts at the tail of an empty queue do not split it. If
// possible, it starts where the pass starts, so that it is adjacent to the run that the scan has
// just skipped.
type runDetector struct {
	runs    *deadRuns
	reverse bool
	run     deadRun      // the run being collected; until stop, its span reaches the end of the pass
	oldest  kv.Timestamp // of the run's tombstones
	last    kv.Key
	broken  bool // a possibly live key was seen, so the next tombstone starts a new run
	gap     bool // the pass lies between two runs, and has seen no key that may be live
	claim   *claim
	// aged is a timestamp since which a whole run was deleted, or 0. Few transactions read below it.
	aged kv.Timestamp
}

// start begins a pass over span. gap is true if the scan skips a run on both sides of it.
func (s *runDetector) start(span kv.Span, gap bool) {
	s.run.span = span
	s.broken = false
	s.gap = gap
}

// dead records a key whose newest version is a tombstone.
func (s *runDetector) dead(k kv.Key, ts kv.Timestamp) {
	switch {
	case s.runs == nil:
		return
	case s.broken && s.reverse:
		s.run.span.End = k.Next()
	case s.broken:
		s.run.span.Start = slices.Clone(k)
	}
	s.broken = false
	if s.run.keys == 0 || ts < s.oldest {
		s.oldest = ts
	}
	s.run.newest = max(s.run.newest, ts)
	s.last = append(s.last[:0], k...)
	s.run.keys++
	// Claim the span as soon as the run is long enough, rather than at its end. Any batch that
	// begins between the opening of the view and the claim makes the claim fail.
	if s.run.keys == s.runs.keysMin {
		s.runs.lookups.misses.Add(1)
		s.aged = max(s.aged, s.oldest)
		s.claim = s.runs.claim(s.run.span, s.reverse, s.run.batch)
	}
}

// stop ends the current sequence of tombstones. It is called before a key that may be live and at
// the end of the pass.
func (s *runDetector) stop() {
	if s.claim != nil {
		x := s.run
		if s.reverse {
			x.span.Start = s.last
		} else {
			x.span.End = s.last.Next()
		}
		s.runs.settle(s.claim, x)
		s.claim = nil
	}
	s.broken = true
	s.gap = false
	s.run.keys = 0
	s.run.newest = 0
}

// bridge is called before stop if the pass has reached its end. It caches a gap without live keys as a
// run, however short, so that the runs around it can merge. A gap is left by each key that is deleted
// after its successors, or that is written into a run.
func (s *runDetector) bridge() {
	if !s.gap {
		return
	}
	if s.claim == nil {
		s.claim = s.runs.claim(s.run.span, s.reverse, s.run.batch)
	}
	if s.claim != nil {
		x := s.run
		x.keys = max(x.keys, s.runs.keysMin)
		x.newest = max(x.newest, 1) // the gap may be empty, and cut reserves 0
		s.runs.settle(s.claim, x)
		s.claim = nil
	}
}
