package mvcc

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// Measured describes how much live data and how much current or future garbage a span contains.
type Measured struct {
	// Counters holds the number of live keys, the stored size of those keys and their newest
	// values, and the number of all other versions.
	Counters
	OldBytes int64        // size of all versions that are not live
	Due      int64        // versions that GC at the given threshold would delete
	Since    kv.Timestamp // lowest threshold at which GC finds garbage; 0 if there is none
	Examined int          // versions examined
	Exact    bool
}

// add counts an overwritten version or a tombstone that became garbage at the timestamp since.
func (m *Measured) add(size int, since, threshold kv.Timestamp) {
	m.OldBytes += int64(size)
	m.Garbage++
	if since <= threshold {
		m.Due++
	}
	if m.Since == 0 || since < m.Since {
		m.Since = since
	}
}

// measuring holds the limits of one call of Measure.
type measuring struct {
	exactDiskBytesMax uint64 // spans with at most this many sstable bytes are counted exactly
	samples           int    // number of samples in a larger span
	sampleVersions    int    // versions examined per sample
}

// With these limits a measurement takes tens of milliseconds for small values, and a few hundred
// for values just below the size that goes to blob files.
var measuringDefault = measuring{exactDiskBytesMax: 16 << 20, samples: 24, sampleVersions: 16 << 10}

// Measure returns the amount of live data and garbage in s. It is paced like a compaction.
//
// A span with few sstable bytes is counted exactly. For a larger span, Measure takes samples spread
// evenly over the sstable bytes and extrapolates. Keys after the end of the last sstable are always
// counted exactly, so only unflushed keys within the range of the sstables reduce the accuracy.
func (e *Engine) Measure(s kv.Span, threshold kv.Timestamp) (Measured, error) {
	return e.measure(s, threshold, measuringDefault)
}

func (e *Engine) measure(s kv.Span, threshold kv.Timestamp, limits measuring) (Measured, error) {
	if s.IsEmpty() {
		return Measured{Exact: true}, nil
	}
	lo, hi := spanBounds(kindData, s)
	disk, err := e.tableBytes(lo, hi)
	if err != nil {
		return Measured{}, err
	}
	r, err := e.NewReader()
	if err != nil {
		return Measured{}, err
	}
	defer r.Close()
	r.SetYield(e.pace.measuring())
	if disk > limits.exactDiskBytesMax {
		m, ok, err := e.sample(&counting{r: r, threshold: threshold}, lo, hi, limits)
		if ok || err != nil {
			return m, err
		}
	}
	m := Measured{Exact: true}
	_, err = (&counting{r: r, threshold: threshold}).count(lo, hi, 0, &m)
	return m, err
}

// counting iterates over versions and classifies them as live or garbage.
type counting struct {
	r         *Reader
	threshold kv.Timestamp
	prefix    []byte       // engine key prefix of the current key
	newer     kv.Timestamp // timestamp of the previous, newer version of that key
}

// count adds the versions in [lo, hi) to m, examining at most versionsMax versions; 0 means no
// limit. If it reaches the limit, next is the engine key at which to resume, which may be between
// two versions of a key. Otherwise next is nil.
func (c *counting) count(lo, hi []byte, versionsMax int, m *Measured) (next []byte, err error) {
	it := c.r.it
	c.r.setBounds(lo, hi)
	c.prefix = c.prefix[:0]
	stop := m.Examined + versionsMax
	for ok := it.First(); ok; ok = it.Next() {
		ek := it.Key()
		k, ts, err := splitDataKey(ek)
		if err != nil {
			return nil, err
		}
		if versionsMax > 0 && m.Examined == stop {
			return slices.Clone(ek), nil
		}
		if samePrefix(ek, c.prefix) {
			value := it.LazyValue()
			m.add(len(k)+value.Len(), c.newer, c.threshold)
		} else {
			c.prefix = append(c.prefix[:0], ek[:splitKey(ek)]...)
			if err := c.newest(k, ts, m); err != nil {
				return nil, err
			}
		}
		c.newer = ts
		if m.Examined++; m.Examined%yieldEvery == 0 && c.r.yield != nil {
			c.r.yield()
		}
	}
	return nil, wrapError("counting keys", it.Error())
}

// newest adds the version at the iterator's position, which is the newest version of k, to m.
func (c *counting) newest(k kv.Key, ts kv.Timestamp, m *Measured) error {
	lv := c.r.it.LazyValue()
	n := lv.Len()
	if n <= tombstoneBytesMax {
		b, err := c.r.it.ValueAndErr()
		if err != nil {
			return wrapError("reading a value", err)
		}
		v, err := splitStored(b)
		if err != nil {
			return err
		}
		if v.Tombstone {
			m.add(len(k)+n, ts, c.threshold)
			return nil
		}
	}
	m.Keys++
	m.Bytes += int64(len(k) + n)
	return nil
}

// piece is the part of a span between the smallest keys of two sstables. disk is its size in
// sstable bytes.
type piece struct {
	lo, hi []byte
	disk   uint64
}

// estimate accumulates the densities that samples have found: keys, live bytes and garbage per byte
// of sstable. Each sample is weighted by its share of the span's sstable bytes.
type estimate struct{ keys, bytes, garbage, oldBytes, due, samples float64 }

func (x *estimate) add(m *Measured, weight int, disk uint64) {
	w := float64(weight) / float64(disk)
	x.keys += w * float64(m.Keys)
	x.bytes += w * float64(m.Bytes)
	x.garbage += w * float64(m.Garbage)
	x.oldBytes += w * float64(m.OldBytes)
	x.due += w * float64(m.Due)
	x.samples += float64(weight)
}

// addTo multiplies the sampled densities by disk, a size in sstable bytes, and adds the resulting
// counts to m.
func (x *estimate) addTo(m *Measured, disk uint64) {
	of := func(sum float64) int64 { return int64(sum / x.samples * float64(disk)) }
	m.Keys += of(x.keys)
	m.Bytes += of(x.bytes)
	m.Garbage += of(x.garbage)
	m.OldBytes += of(x.oldBytes)
	m.Due += of(x.due)
}

// sample estimates the contents of [lo, hi) by sampling its pieces in proportion to their sstable
// bytes. It returns false if no sample was usable.
func (e *Engine) sample(c *counting, lo, hi []byte, limits measuring) (Measured, bool, error) {
	pieces, tail, err := e.pieces(lo, hi)
	if err != nil {
		return Measured{}, false, err
	}
	total := uint64(0)
	for i := range pieces {
		total += pieces[i].disk
	}
	var res Measured
	var sum estimate
	before, next := uint64(0), 0
	for i := range pieces {
		p := &pieces[i]
		n := 0
		for ; next < limits.samples && (2*uint64(next)+1)*total < 2*uint64(limits.samples)*(before+p.disk); next++ {
			n++
		}
		before += p.disk
		if n == 0 {
			continue
		}
		m, disk, err := e.samplePiece(c, p, n*limits.sampleVersions)
		if err != nil {
			return Measured{}, false, err
		}
		res.Examined += m.Examined
		if m.Since != 0 && (res.Since == 0 || m.Since < res.Since) {
			res.Since = m.Since
		}
		if disk > 0 {
			sum.add(&m, n, disk)
		}
	}
	if sum.samples == 0 {
		return Measured{}, false, nil
	}
	if _, err = c.count(tail, hi, 0, &res); err != nil {
		return Measured{}, false, err
	}
	sum.addTo(&res, total)
	return res, true, nil
}

// samplePiece counts the first versions of p and returns the sstable bytes that they occupy.
// Compactions may have changed the sstables since p.disk was computed, so it scales p.disk by the
// fraction that the versions occupy now.
func (e *Engine) samplePiece(c *counting, p *piece, versionsMax int) (m Measured, disk uint64, err error) {
	next, err := c.count(p.lo, p.hi, versionsMax, &m)
	if err != nil || next == nil {
		return m, p.disk, err
	}
	part, err := e.tableBytes(p.lo, next)
	if err != nil {
		return m, 0, err
	}
	whole, err := e.tableBytes(p.lo, p.hi)
	return m, uint64(float64(p.disk) * float64(part) / float64(max(whole, part, 1))), err
}

// Computing the size of a piece visits all sstables of the store. The number of pieces is therefore
// limited so that a measurement visits at most tableLooksMax sstables, but the limit is never below
// piecesMin.
const (
	tableLooksMax = 1 << 20
	piecesMin     = 256
)

// pieces splits [lo, hi) at the smallest keys of its sstables. tail is the end of the last sstable.
// Split points have no suffix, so all versions of a key are in the same piece.
func (e *Engine) pieces(lo, hi []byte) (pieces []piece, tail []byte, err error) {
	tables, err := e.tables(lo, hi)
	if err != nil {
		return nil, nil, err
	}
	cuts, tail := [][]byte{lo}, lo
	for i := range tables {
		first, last := tables[i].Smallest.UserKey, tables[i].Largest.UserKey
		if first = first[:splitKey(first)]; compareKeys(first, lo) > 0 {
			cuts = append(cuts, slices.Clone(first))
		}
		if last = append(slices.Clone(last[:splitKey(last)]), sentinel); compareKeys(last, tail) > 0 {
			tail = last
		}
	}
	if compareKeys(tail, hi) > 0 {
		tail = hi
	}
	slices.SortFunc(cuts, compareKeys)
	cuts = slices.CompactFunc(cuts, bytes.Equal)
	total := e.pebbleMetrics.newest(e).Total()
	most := max(piecesMin, tableLooksMax/(int(total.TablesCount)+1))
	for step := (len(cuts)-1)/most + 1; len(cuts) > 0; cuts = cuts[min(step, len(cuts)):] {
		p := piece{lo: cuts[0], hi: tail}
		if step < len(cuts) {
			p.hi = cuts[step]
		}
		if p.disk, err = e.tableBytes(p.lo, p.hi); err != nil {
			return nil, nil, err
		}
		pieces = append(pieces, p)
	}
	return pieces, tail, nil
}

// tableBytes estimates the sstable bytes in [lo, hi).
func (e *Engine) tableBytes(lo, hi []byte) (sum uint64, err error) {
	tables, err := e.tables(lo, hi)
	for i := range tables {
		sum += tables[i].ApproximateSpanBytes
	}
	return sum, err
}

// tables returns the sstables that overlap [lo, hi), with their approximate size in that range.
// Pebble's EstimateDiskUsage is not used because it can be wrong during a compaction: both cache
// sums in one slice, which is copied when it grows (v2.1.7, cockroachdb/pebble#5239).
func (e *Engine) tables(lo, hi []byte) ([]pebble.SSTableInfo, error) {
	if compareKeys(lo, hi) >= 0 {
		return nil, nil
	}
	levels, err := e.db.SSTables(pebble.WithKeyRangeFilter(lo, hi), pebble.WithApproximateSpanBytes())
	return slices.Concat(levels...), wrapError("listing sstables", err)
}

// MeasureSystem counts the system records whose keys begin with prefix.
func (e *Engine) MeasureSystem(prefix string) (Measured, error) {
	m := Measured{Exact: true}
	err := e.SystemScan(prefix, func(key string, value []byte) error {
		m.Examined++
		m.Keys++
		m.Bytes += int64(len(key) + len(value))
		return nil
	})
	return m, err
}
