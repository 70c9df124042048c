package mvcc

import (
	"math"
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
	Exact    bool         // always true
}

// Measure counts the live data and the garbage in s. It reads every version's key, but no large
// value, and is paced like a compaction.
func (e *Engine) Measure(s kv.Span, threshold kv.Timestamp) (Measured, error) {
	c, rest := NewCensus(s, threshold), e.pace.measuring()
	for {
		if done, err := c.count(e, s.End, rest); done || err != nil {
			return c.Measured, err
		}
	}
}

// Census counts the versions in a span in steps. Each step has its own view, so the result is exact
// except for the versions that were written or deleted meanwhile.
type Census struct {
	Measured
	// Until is the lowest threshold at which GC deletes all the garbage; 0 if there is none.
	Until kv.Timestamp
	// Sampler is offered the live versions.
	Sampler Sampler

	ages      garbageAges
	squares   float64 // sum of the squared sizes of the live versions
	threshold kv.Timestamp
	next      []byte       // engine key at which to resume, which may lie between two versions of a key
	prefix    []byte       // engine key prefix of the last key
	newer     kv.Timestamp // timestamp of its last version
}

// NewCensus returns a census that starts at the beginning of s. threshold determines Measured.Due.
func NewCensus(s kv.Span, threshold kv.Timestamp) *Census {
	lo, _ := spanBounds(kindData, s)
	return &Census{Measured: Measured{Exact: true}, threshold: threshold, next: lo}
}

// Step counts up to GCExaminedDefault further versions, and reports whether it has reached end.
func (c *Census) Step(e *Engine, end kv.Key) (done bool, err error) { return c.count(e, end, nil) }

// LastKey returns the last key that was counted, or nil. It is valid until the next step.
func (c *Census) LastKey() kv.Key {
	if len(c.prefix) == 0 {
		return nil
	}
	return kv.Key(c.prefix[1 : len(c.prefix)-1])
}

// DueAt returns a lower bound on the counted garbage that GC at a threshold deletes. It is exact from
// Until on.
func (c *Census) DueAt(threshold kv.Timestamp) Tally { return c.ages.upTo(threshold) }

// MostDueAt is like DueAt, but includes the garbage that is too close to the threshold to tell.
func (c *Census) MostDueAt(threshold kv.Timestamp) Tally { return c.ages.begunBy(threshold) }

// LargestBytes returns an upper bound on the total size of any n live versions, and so on the garbage
// that n writes can make of them. This is the Cauchy-Schwarz inequality.
func (c *Census) LargestBytes(n int64) int64 {
	return int64(min(math.Sqrt(float64(n)*c.squares), float64(c.Bytes)))
}

func (c *Census) count(e *Engine, end kv.Key, rest func()) (done bool, err error) {
	_, hi := spanBounds(kindData, kv.Span{End: end})
	if compareKeys(c.next, hi) >= 0 {
		return true, nil
	}
	r, err := e.newBackgroundReader()
	if err != nil {
		return false, err
	}
	defer r.Close()
	r.setBounds(c.next, hi)
	stop := c.Examined + GCExaminedDefault
	for ok := r.it.First(); ok; ok = r.it.Next() {
		if c.Examined == stop {
			c.next = slices.Clone(r.it.Key())
			return false, nil
		}
		if err := c.add(r.it); err != nil {
			return false, err
		}
		c.Examined++
		if c.Examined%yieldEvery == 0 && rest != nil {
			rest()
		}
	}
	c.next = hi
	return true, wrapError("counting keys", r.it.Error())
}

// add counts the version at the iterator's position.
func (c *Census) add(it *pebble.Iterator) error {
	ek, value := it.Key(), it.LazyValue()
	k, ts, err := splitDataKey(ek)
	if err != nil {
		return err
	}
	size, newer := int64(len(k)+value.Len()), c.newer
	c.newer = ts
	// An older version becomes garbage when the threshold reaches the version that overwrote it,
	// not its own timestamp. Versions sort newest first, so that is the one counted just before.
	if samePrefix(ek, c.prefix) {
		c.addGarbage(size, newer)
		return nil
	}
	c.prefix = append(c.prefix[:0], ek[:splitKey(ek)]...)
	deleted, err := atTombstone(it)
	if deleted {
		c.addGarbage(size, ts)
	} else {
		c.Keys++
		c.Bytes += size
		c.squares += float64(size * size)
		c.Sampler.add(k, ts, size)
	}
	return err
}

// addGarbage counts an overwritten version or a tombstone that became garbage at the timestamp since.
func (c *Census) addGarbage(size int64, since kv.Timestamp) {
	c.OldBytes += size
	c.Garbage++
	if since <= c.threshold {
		c.Due++
	}
	if c.Since == 0 || since < c.Since {
		c.Since = since
	}
	c.Until = max(c.Until, since)
	c.ages.add(since, Tally{1, size})
}

// atTombstone reports whether the iterator is at a tombstone. It reads no large value.
func atTombstone(it *pebble.Iterator) (bool, error) {
	if value := it.LazyValue(); value.Len() > tombstoneBytesMax {
		return false, nil
	}
	b, err := it.ValueAndErr()
	if err != nil {
		return false, wrapError("reading a value", err)
	}
	v, err := splitStored(b)
	return err == nil && v.Tombstone, err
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
