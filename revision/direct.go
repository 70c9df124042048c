package revision

import (
	"errors"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// direct is the state of an evaluation that reads the engine itself, off the event loop. It reads
// only the branch that is taken, one page at a time, and keeps only the rows of the response.
type direct struct {
	reader *mvcc.Reader
	at     kv.Revision // the state before the transaction
	// erased are the ranges that the transaction has deleted. Their keys are not among its changes.
	erased []kv.Span
	out    *largeWrite // nil: the transaction has no effect
}

// engine is the reader, or nil if d is.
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

func (d *direct) erases(k kv.Key) bool {
	return slices.ContainsFunc(d.erased, func(s kv.Span) bool { return s.Contains(k) })
}

// stored is what the engine has of a key, or nil.
func (d *direct) stored(k kv.Key, at kv.Revision) (*kv.KeyValue, error) {
	v, ok, err := d.reader.Get(k, d.timestamp(at))
	if err != nil || !ok {
		return nil, err
	}
	return decodeVersion(k, &v)
}

// unleased reports whether no stored key of a span has a lease.
func (d *direct) unleased(s kv.Span) bool {
	return d.out != nil && (d.out.leasedKeys == nil || !d.out.leasedKeys.Overlaps(s))
}

// eachKey visits the stored keys of a span that are not erased, with nothing but their Key. The lease
// of a key is stored with its value, and large values are in blob files, which this does not read.
func (d *direct) eachKey(s kv.Span, fn func(kv.KeyValue) error) error {
	for {
		rows, resume, _, err := d.reader.Scan(mvcc.ScanArgs{Span: s, Timestamp: d.timestamp(0), KeysOnly: true})
		for i := 0; i < len(rows) && err == nil; i++ {
			if !d.erases(rows[i].Key) {
				err = fn(kv.KeyValue{Key: rows[i].Key})
			}
		}
		if s.Start = resume; err != nil || resume == nil {
			return err
		}
	}
}

// errEnough ends a visit of rows early.
var errEnough = errors.New("no more rows are needed")

// oneDirect returns a key as of a revision, 0: now, or nil if it is absent.
func (e *evaluation) oneDirect(k kv.Key, at kv.Revision) (*kv.KeyValue, error) {
	switch c := e.changed(k); {
	case at != 0, c == nil && !e.direct.erases(k):
		return e.direct.stored(k, at)
	case c == nil, c.deleted:
		return nil, nil
	default:
		x := c.KeyValue
		return &x, nil
	}
}

// eachDirect implements each.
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
	err := pages(d.reader, scanOf(k.Span(), d.timestamp(at), heads), func(x kv.KeyValue) error {
		replaced := at == 0 && d.erases(x.Key)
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
	})
	for ; err == nil && len(own) > 0; own = own[1:] {
		err = visit(present(own[0]), fn)
	}
	return err
}

// countsApart reports whether the engine can count a range, so that no rows beyond its limit need to
// be read.
func (e *evaluation) canCountInEngine(q *kv.Range) bool {
	if e.direct == nil || len(q.End) == 0 || !q.CountOnly && (q.Limit <= 0 || !plain(q)) {
		return false
	}
	s := q.Span()
	return q.Revision != 0 || len(e.newer(s, 0)) == 0 && !slices.ContainsFunc(e.direct.erased, s.Overlaps)
}

// readCounted is read for a range that countsApart.
func (e *evaluation) readCounted(q *kv.Range) (r kv.Result, err error) {
	d := e.direct
	if r.Count, err = d.reader.CountAt(q.Span(), d.timestamp(q.Revision)); err != nil || q.CountOnly {
		return r, err
	}
	args := scanOf(q.Span(), d.timestamp(q.Revision), q.KeysOnly)
	args.Reverse, args.Keys = q.Descending, int(min(q.Limit, kv.ScanPageKeysMax))
	err = pages(d.reader, args, func(x kv.KeyValue) error {
		if q.KeysOnly {
			x.Value = nil
		}
		if err := e.keep(&r, x); err != nil || int64(len(r.Rows)) < q.Limit {
			return err
		}
		return errEnough
	})
	if r.More = r.Count > int64(len(r.Rows)); err == errEnough {
		err = nil
	}
	return r, err
}

// checkErased refuses to put a key that the transaction has deleted as part of a range.
func (e *evaluation) checkErased(k kv.Key) error {
	if e.direct == nil || !e.direct.erases(k) {
		return nil
	}
	x, err := e.direct.stored(k, 0)
	if x != nil {
		return writtenTwice(k)
	}
	return err
}
