package revision

import (
	"slices"

	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
)

// tally holds the numbers of keys in the ranges that a transaction counts at one revision. The bounds
// of those ranges divide the keyspace into intervals. Each interval is counted once, however many
// ranges contain it (rule R6a).
type tally struct {
	ranges []kv.Span
	bounds []kv.Key // sorted and distinct; interval i extends from bounds[i] to bounds[i+1]
	sums   []int64  // a Fenwick tree of the intervals' counts, so that a change is cheap too
}

// counted reports whether a range needs no rows beyond its limit, once its keys have been counted.
// That requires a count alone, or a limit on rows in key order.
func counted(q *kv.Range) bool {
	return len(q.End) != 0 && !q.Span().IsEmpty() && (q.CountOnly || q.Limit > 0 && plain(q))
}

// tallyRanges counts the keys of the counted ranges in the selected branches, before any of their
// operations has run.
func (e *evaluation) tallyRanges(t *kv.Transaction, c choice) error {
	var revisions []kv.Revision
	d := e.direct
	d.tallies = map[kv.Revision]*tally{}
	c.eachRange(t, func(q *kv.Range) {
		if !counted(q) || e.readable.check(q.Revision) != nil { // its operation reports the error
			return
		}
		if d.tallies[q.Revision] == nil {
			d.tallies[q.Revision] = &tally{}
			revisions = append(revisions, q.Revision)
		}
		x := d.tallies[q.Revision]
		x.ranges = append(x.ranges, q.Span())
		x.bounds = append(x.bounds, q.Key, q.End)
	})
	for _, at := range revisions {
		if err := d.tallies[at].fill(d, at); err != nil {
			return err
		}
	}
	return nil
}

// eachRange calls fn for the ranges in the selected branches of t.
func (c choice) eachRange(t *kv.Transaction, fn func(*kv.Range)) {
	branch := t.Then
	if !c.succeeded {
		branch = t.Else
	}
	nested := 0
	for i := range branch {
		if o := &branch[i]; o.Transaction != nil {
			c.within[nested].eachRange(o.Transaction, fn)
			nested++
		} else if o.Range != nil {
			fn(o.Range)
		}
	}
}

// fill counts the stored keys of the intervals that lie in a range.
func (t *tally) fill(d *direct, at kv.Revision) error {
	slices.SortFunc(t.bounds, slices.Compare)
	t.bounds = slices.CompactFunc(t.bounds, slices.Equal)
	t.sums = make([]int64, len(t.bounds))
	covered := spans.Merge(t.ranges)
	for i, start := range t.bounds[:len(t.bounds)-1] {
		if spans.Contain(covered, start) {
			n, err := d.reader.CountAt(kv.Span{Start: start, End: t.bounds[i+1]}, d.timestamp(at))
			if err != nil {
				return err
			}
			t.add(start, n)
		}
	}
	return nil
}

// rank returns the number of bounds up to and including a key.
func (t *tally) rank(k kv.Key) int {
	i, found := slices.BinarySearchFunc(t.bounds, k, slices.Compare)
	if found {
		i++
	}
	return i
}

// add adds n to the count of the interval that contains a key, if there is one. t may be nil.
func (t *tally) add(k kv.Key, n int64) {
	if t == nil {
		return
	}
	for i := t.rank(k); i > 0 && i < len(t.sums); i += i & -i {
		t.sums[i] += n
	}
}

// before returns the sum of the counts of the intervals before a bound.
func (t *tally) before(bound kv.Key) (n int64) {
	for i := t.rank(bound) - 1; i > 0; i -= i & -i {
		n += t.sums[i]
	}
	return n
}

// count returns the number of keys in one of the ranges.
func (t *tally) count(s kv.Span) int64 { return t.before(s.End) - t.before(s.Start) }
