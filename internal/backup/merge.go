package backup

import (
	"bytes"
	"context"
	"errors"
	"iter"

	"github.com/kvd-db/kvd/kv"
)

// stack holds the layers of one keyspace in a chain: a full copy followed by its increments.
type stack []layer

func (s stack) top() layer { return s[len(s)-1] }

// errEnough ends a read early.
var errEnough = errors.New("no more records are needed")

// in returns the layer's records in the span s. For a revisioned keyspace, s must be unbounded. An
// error ends the sequence. The caller may retain the records.
func (l layer) in(ctx context.Context, s kv.Span) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		for i := range l.Files {
			if !l.Files[i].span().Overlaps(s) {
				continue
			}
			_, err := l.read(ctx, &l.Files[i], func(x *record) error {
				if bytes.Compare(x.Key, s.Start) >= 0 && (!s.Contains(x.Key) || !yield(*x, nil)) {
					return errEnough
				}
				return nil
			})
			if err != nil {
				if err != errEnough {
					yield(record{}, err)
				}
				return
			}
		}
	}
}

// combiner returns the record that results from two records of the same key.
type combiner func(older, newer *record) record

func takeNewer(_, newer *record) record { return *newer }

// merged returns one record for each key in span, in key order, including deletions.
func (s stack) merged(ctx context.Context, span kv.Span, combine combiner) iter.Seq2[record, error] {
	if len(s) == 1 {
		return s[0].in(ctx, span)
	}
	return func(yield func(record, error) bool) {
		err := join(s[:len(s)/2].merged(ctx, span, combine), s[len(s)/2:].merged(ctx, span, combine),
			func(older, newer *record) bool {
				switch {
				case older == nil:
					return yield(*newer, nil)
				case newer == nil:
					return yield(*older, nil)
				}
				return yield(combine(older, newer), nil)
			})
		if err != nil {
			yield(record{}, err)
		}
	}
}

// join merges two sorted sequences, calling the function each once per key until it returns false.
// The argument is nil for a sequence that lacks the key.
func join(left, right iter.Seq2[record, error], each func(l, r *record) bool) error {
	next, stop := iter.Pull2(right)
	defer stop()
	r, err, more := next()
	var l record
	var bad error
	for l, bad = range left {
		if bad != nil {
			return bad
		}
		for ; more && err == nil && bytes.Compare(r.Key, l.Key) < 0; r, err, more = next() {
			if !each(nil, &r) {
				return nil
			}
		}
		switch {
		case err != nil:
			return err
		case more && bytes.Equal(r.Key, l.Key):
			if !each(&l, &r) {
				return nil
			}
			r, err, more = next()
		case !each(&l, nil):
			return nil
		}
	}
	for more && err == nil && each(nil, &r) {
		r, err, more = next()
	}
	return err
}
