package mvcc

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// deadRuns remembers spans in which every key is deleted, so that scans need not step over the
// tombstones. The head of a queue has one for every item taken within the retention (rule S13).
//
// Batches are numbered by versionCache. A write into a run splits it before the batch can be seen.
// A scan that finds a run claims the span first, which succeeds only if no batch has followed its
// reader's. Writes then shorten the claim, so the scan may take any time.
type deadRuns struct {
	mu      sync.Mutex
	runs    []deadRun // sorted and disjoint
	claims  []*claim
	written uint64 // the newest batch, in the engine or on its way there
	bytes   int
	keysMin int // tombstones in a row that are worth a run; 0: none are kept
}

// deadRun is a span in which the newest version of every key is a tombstone. Garbage collection
// keeps that true, because it removes a key's tombstone last.
type deadRun struct {
	span   kv.Span
	newest kv.Timestamp // no tombstone is newer
	batch  uint64       // from which on it holds
	keys   int          // an estimate
}

// claim is a span that has not been written since a scan's reader was opened.
type claim struct {
	span    kv.Span
	reverse bool // the scan began at the end
}

const (
	deadRunKeysMin   = 32
	deadRunsBytesMax = 1 << 20
	deadRunOverhead  = 128 // bytes
)

func (x *deadRun) size() int { return deadRunOverhead + len(x.span.Start) + len(x.span.End) }

// after returns the index of the first run that ends after a key. It runs under mu.
func (d *deadRuns) after(k kv.Key) int {
	return sort.Search(len(d.runs), func(i int) bool { return bytes.Compare(d.runs[i].span.End, k) > 0 })
}

// cut divides a span at the first run, in the direction of a scan, that a reader may skip if it shows
// batch seen and reads at ts. newest is that of the run, 0 if there is none.
func (d *deadRuns) cut(s kv.Span, reverse bool, seen uint64, ts kv.Timestamp) (near, far kv.Span, newest kv.Timestamp) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, step := d.after(s.Start), 1
	if reverse {
		i, step = sort.Search(len(d.runs), func(i int) bool { return len(s.End) > 0 && bytes.Compare(d.runs[i].span.Start, s.End) >= 0 })-1, -1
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

// begin notes that batch n is about to be committed, and reports whether write needs its keys.
func (d *deadRuns) begin(n uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.written = n
	return len(d.runs)+len(d.claims) > 0
}

// write takes a key that gets a version out of runs and claims.
func (d *deadRuns) write(k kv.Key) {
	d.mu.Lock()
	defer d.mu.Unlock()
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
		lower.keys /= 2
		upper := lower
		lower.span.End, upper.span.Start = slices.Clone(k), k.Next()
		d.insert(lower)
		d.insert(upper)
	}
}

func (d *deadRuns) remove(i int) deadRun {
	x := d.runs[i]
	d.runs, d.bytes = slices.Delete(d.runs, i, i+1), d.bytes-x.size()
	return x
}

// insert adds a run that overlaps no other. The shortest ones make room.
func (d *deadRuns) insert(x deadRun) {
	if x.span.IsEmpty() || x.keys < d.keysMin {
		return
	}
	d.runs, d.bytes = slices.Insert(d.runs, d.after(x.span.Start), x), d.bytes+x.size()
	for d.bytes > deadRunsBytesMax {
		shortest := slices.MinFunc(d.runs, func(a, b deadRun) int { return cmp.Compare(a.keys, b.keys) })
		d.remove(d.after(shortest.span.Start))
	}
}

// clear forgets everything, before batch n can be seen.
func (d *deadRuns) clear(n uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs, d.claims, d.bytes, d.written = nil, nil, 0, n
}

// claim returns nil if the reader that shows batch seen may have missed a write.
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

// settle ends a claim, and keeps the part of a run that it still covers and that no other run has.
func (d *deadRuns) settle(c *claim, x deadRun) {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := slices.Index(d.claims, c)
	if at < 0 {
		return
	}
	d.claims = slices.Delete(d.claims, at, at+1)
	if x.span = c.span.Clamp(x.span); x.span.IsEmpty() {
		return
	}
	i := d.after(x.span.Start)
	if i < len(d.runs) && d.runs[i].span.Overlaps(x.span) {
		return
	}
	// The new run stays apart from the two that the scan had passed, because merging makes a run
	// too new for the transactions in flight.
	if c.reverse {
		d.merge(i)
	} else {
		d.merge(i - 2)
	}
	x.span = kv.Span{Start: slices.Clone(x.span.Start), End: slices.Clone(x.span.End)}
	d.insert(x)
}

// merge joins run i and the next one if they touch.
func (d *deadRuns) merge(i int) {
	if i < 0 || i+1 >= len(d.runs) || !bytes.Equal(d.runs[i].span.End, d.runs[i+1].span.Start) {
		return
	}
	a, b := d.remove(i), d.remove(i)
	d.insert(deadRun{kv.Span{Start: a.span.Start, End: b.span.End}, max(a.newest, b.newest), max(a.batch, b.batch), a.keys + b.keys})
}

// streak follows one pass of a scan over a span, and turns long rows of tombstones into runs. The
// zero value does nothing.
//
// A run ends at its last tombstone, so that puts at the tail of an empty queue do not split it. It
// begins with the pass if it can, so that it touches the run that the scan has just skipped.
type runDetector struct {
	runs    *deadRuns
	reverse bool
	run     deadRun // its span reaches to the far end of the pass
	last    kv.Key
	broken  bool // the row does not begin with the pass
	claim   *claim
}

// dead notes a key whose newest version is a tombstone.
func (s *runDetector) dead(k kv.Key, ts kv.Timestamp) {
	switch {
	case s.runs == nil:
		return
	case s.broken && s.reverse:
		s.run.span.End = k.Next()
	case s.broken:
		s.run.span.Start = slices.Clone(k)
	}
	s.broken, s.run.newest, s.last = false, max(s.run.newest, ts), append(s.last[:0], k...)
	if s.run.keys++; s.run.keys == s.runs.keysMin {
		s.claim = s.runs.claim(s.run.span, s.reverse, s.run.batch)
	}
}

// stop ends the row, before a key that may be present or at the end of the pass.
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
	s.broken, s.run.keys, s.run.newest = true, 0, 0
}
