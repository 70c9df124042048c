package revision

import (
	"errors"
	"iter"
	"slices"

	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// direct holds the state of an evaluation that runs off the event loop and reads the engine
// directly. It reads only the branch that is taken, one page at a time, and retains only the rows
// of the response.
type direct struct {
	reader *mvcc.Reader
	at     kv.Revision // the revision that the transaction reads
	// erased holds the ranges that the transaction has deleted. Their keys are not listed
	// individually in evaluation.changes.
	erased spans.Set
	out    *largeWrite // receives the changes; nil if they are discarded
	// tallies has the counts of ranges, by the revision that they name. The tally of revision 0 follows
	// the transaction's changes.
	tallies map[kv.Revision]*tally
}

// engine returns the engine reader, or nil if d is nil.
func (d *direct) engine() *mvcc.Reader {
	if d == nil {
		return nil
	}
	return d.reader
}

func (d *direct) timestamp(at kv.Revision) kv.Timestamp {
	if at == 0 {
		at = d.at
	}
	return readTimestamp(at)
}

// remaining iterates over the parts of a span that a read at a revision must scan. The current state, which
// is revision 0, has no stored keys in the erased ranges.
func (d *direct) remaining(s kv.Span, at kv.Revision) iter.Seq[kv.Span] {
	if at != 0 {
		return slices.Values([]kv.Span{s})
	}
	return d.erased.Gaps(s)
}

// stored returns the key as stored in the engine at a revision, or nil if it is absent.
func (d *direct) stored(k kv.Key, at kv.Revision) (*kv.KeyValue, error) {
	v, ok, err := d.reader.Get(k, d.timestamp(at))
	if err != nil || !ok {
		return nil, err
	}
	return decodeVersion(k, &v)
}

// unleased reports whether it is certain that no stored key in the span has a lease.
func (d *direct) unleased(s kv.Span) bool {
	return d.out != nil && (d.out.leasedKeys == nil || !d.out.leasedKeys.Overlaps(s))
}

// eachKey calls fn, with only Key set, for each stored key in the span that the transaction has not
// deleted as part of a range. It avoids reading values, which may be in blob files. The lease is
// stored with the value, so it is not reported either.
func (d *direct) eachKey(s kv.Span, fn func(kv.KeyValue) error) error {
	for rest := range d.remaining(s, 0) {
		for rest.Start != nil {
			rows, resume, _, err := d.reader.Scan(mvcc.ScanArgs{Span: rest, Timestamp: d.timestamp(0), KeysOnly: true})
			for i := 0; i < len(rows) && err == nil; i++ {
				err = fn(kv.KeyValue{Key: rows[i].Key})
			}
			if err != nil {
				return err
			}
			rest.Start = resume
		}
	}
	return nil
}

// errEnough stops an iteration over rows early.
var errEnough = errors.New("no more rows are needed")

// oneDirect returns a key as of a revision, or nil if it is absent. Revision 0 means the current
// state, including the transaction's own changes.
func (e *evaluation) oneDirect(k kv.Key, at kv.Revision) (*kv.KeyValue, error) {
	switch c := e.changed(k); {
	case at != 0, c == nil && !e.direct.erased.Contains(k):
		return e.direct.stored(k, at)
	case c == nil, c.deleted:
		return nil, nil
	default:
		x := c.KeyValue
		return &x, nil
	}
}

// eachDirect is like evaluation.each, but reads the engine instead of rows that were read ahead.
func (e *evaluation) eachDirect(k kv.Keys, at kv.Revision, heads bool, fn func(kv.KeyValue) error) error {
	d := e.direct
	if len(k.End) == 0 {
		x, err := e.oneDirect(k.Key, at)
		if x == nil {
			return err
		}
		return fn(*x)
	}
	own := e.newer(k.Span(), at)
	stored := func(x kv.KeyValue) error {
		replaced := false
		for ; len(own) > 0 && slices.Compare(own[0].Key, x.Key) <= 0; own = own[1:] {
			replaced = replaced || slices.Equal(own[0].Key, x.Key)
			if err := visit(present(own[0]), fn); err != nil {
				return err
			}
		}
		if replaced {
			return nil
		}
		return fn(x)
	}
	for part := range d.remaining(k.Span(), at) {
		if err := pages(d.reader, scanOf(part, d.timestamp(at), heads), stored); err != nil {
			return err
		}
	}
	for _, c := range own {
		if err := visit(present(c), fn); err != nil {
			return err
		}
	}
	return nil
}

// readCounted takes the count of a range from its tally, and reads only the rows up to its limit.
func (e *evaluation) readCounted(q *kv.Range) (r kv.Result, err error) {
	r.Count = e.direct.tallies[q.Revision].count(q.Span())
	if q.CountOnly || r.Count == 0 {
		return r, nil
	}
	r.More = r.Count > q.Limit
	err = e.eachInOrder(q, func(x kv.KeyValue) error {
		if q.KeysOnly {
			x.Value = nil
		}
		if err := e.keep(&r, x); err != nil || int64(len(r.Rows)) < min(q.Limit, r.Count) {
			return err
		}
		return errEnough
	})
	if err == errEnough {
		err = nil
	}
	return r, err
}

// eachInOrder is like eachDirect, but follows the direction of a range with a limit. Its work ends
// with the row at which fn stops it.
func (e *evaluation) eachInOrder(q *kv.Range, fn func(kv.KeyValue) error) error {
	d, rest := e.direct, q.Span()
	own := func(s kv.Span) error {
		if q.Revision == 0 {
			for c := range e.own(s, q.Descending) {
				if err := visit(present(c), fn); err != nil {
					return err
				}
			}
		}
		return nil
	}
	stored := func(x kv.KeyValue) error {
		if q.Revision != 0 || len(e.changes) == 0 {
			return fn(x)
		}
		passed := rest // up to and including x
		if q.Descending {
			passed.Start = x.Key
			rest.End = x.Key
		} else {
			passed.End = x.Key.Next()
			rest.Start = passed.End
		}
		if err := own(passed); err != nil || e.changed(x.Key) != nil {
			return err
		}
		return fn(x)
	}
	parts := slices.Collect(d.remaining(rest, q.Revision))
	if q.Descending {
		slices.Reverse(parts)
	}
	for _, part := range parts {
		args := scanOf(part, d.timestamp(q.Revision), q.KeysOnly)
		args.Reverse = q.Descending
		args.Keys = int(min(q.Limit, kv.ScanPageKeysMax))
		if err := pages(d.reader, args, stored); err != nil {
			return err
		}
	}
	return own(rest)
}

// erase records that the transaction has deleted a range, in which it found that many keys.
func (e *evaluation) erase(s kv.Span, keys int64) {
	e.direct.erased.Add(s)
	// The own changes in the range are deletions, which later ranges no longer need to visit.
	for _, c := range slices.Collect(e.own(s, false)) {
		e.sorted.Delete(c)
	}
	if out := e.direct.out; out != nil && keys > 0 {
		out.written = append(out.written, s)
	}
}

// checkErased rejects a put of a key that the transaction has already deleted as part of a range.
//
// The keys of such a range are not in e.changes, so write cannot detect the second change. A key
// that the engine does not have was not deleted, and may be put.
func (e *evaluation) checkErased(k kv.Key) error {
	if e.direct == nil || !e.direct.erased.Contains(k) {
		return nil
	}
	x, err := e.direct.stored(k, 0)
	if x != nil {
		return writtenTwice(k)
	}
	return err
}
