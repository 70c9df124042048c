package mvcc

import (
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
)

// Tally is a number of versions, and the size of their keys and stored values.
type Tally struct{ Versions, Bytes int64 }

// Plus returns the sum of two tallies.
func (t Tally) Plus(o Tally) Tally { return Tally{t.Versions + o.Versions, t.Bytes + o.Bytes} }

// garbageAges is a histogram of garbage by the GC threshold at which it can be deleted. The range is
// not known in advance, so the buckets double their width whenever there are too many.
type garbageAges struct {
	shift   int         // timestamps share a bucket if they differ only in this many low bits
	buckets []ageBucket // ascending; none is empty
}

type ageBucket struct {
	newest kv.Timestamp
	Tally
}

// ageBucketsMax resolves a retention period to a sixteenth or better.
const ageBucketsMax = 32

func (h *garbageAges) add(at kv.Timestamp, t Tally) {
	i := sort.Search(len(h.buckets), func(i int) bool { return h.buckets[i].newest>>h.shift >= at>>h.shift })
	if i == len(h.buckets) || h.buckets[i].newest>>h.shift != at>>h.shift {
		h.buckets = slices.Insert(h.buckets, i, ageBucket{})
	}
	h.buckets[i] = ageBucket{max(h.buckets[i].newest, at), h.buckets[i].Plus(t)}
	if len(h.buckets) > ageBucketsMax {
		narrow := h.buckets
		h.shift++
		h.buckets = nil
		for _, b := range narrow {
			h.add(b.newest, b.Tally)
		}
	}
}

// begunBy adds up the buckets that may contain garbage at or below a threshold.
func (h *garbageAges) begunBy(threshold kv.Timestamp) Tally {
	return h.upTo(threshold | (1<<h.shift - 1))
}

// upTo adds up the buckets that lie entirely at or below a threshold.
func (h *garbageAges) upTo(threshold kv.Timestamp) (sum Tally) {
	for _, b := range h.buckets {
		if b.newest <= threshold {
			sum = sum.Plus(b.Tally)
		}
	}
	return sum
}
