package load

import (
	"context"

	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// This file deals with the records that earlier runs have left in the target.

// orderedEnd is the first record number whose ordered key does not begin with a zero. The keys below
// it sort before all hashed keys.
const orderedEnd = 100_000_000_000

// skipExisting makes the inserts use keys that no earlier run has written. Hashed keys have no order
// to keep, so their numbers start at a random point. Ordered keys continue after the last one. The
// search for that uses scans, because failed inserts leave holes.
func (w *recordWorkload) skipExisting(ctx context.Context) error {
	if w.mix.Shares[ycsb.Insert] == 0 {
		return nil
	}
	if w.mix.Order == ycsb.Hashed {
		w.skip = w.run.id
		return nil
	}
	for step := uint64(1); step > 0; {
		found, err := w.existsFrom(ctx, uint64(w.run.options.Keys)+w.skip+step-1)
		switch {
		case err != nil:
			return err
		case found:
			w.skip += step
			step *= 2
		default:
			step /= 2
		}
	}
	return nil
}

// existsFrom reports whether there is an ordered key with the given number or a higher one.
func (w *recordWorkload) existsFrom(ctx context.Context, number uint64) (bool, error) {
	if number >= orderedEnd {
		return false, nil
	}
	var found []Record
	err := retry(ctx, w.run.options, func(ctx context.Context) (err error) {
		found, err = w.run.target.Scan(ctx, ycsb.AppendKey(nil, number, ycsb.Ordered), []byte(ycsb.KeyPrefix+"1"), 1)
		return err
	})
	return len(found) > 0, err
}

// countRecords compares the stored records with those that the run has loaded and tried to insert.
// It runs after the measurement, which it would otherwise influence by filling the caches.
func (r *run) countRecords(ctx context.Context, own uint64) {
	c, ok := as[Counter](r.target)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.options.OpTimeout)
	defer cancel()
	n, err := c.Count(ctx, recordsStart, recordsEnd)
	if err != nil {
		r.warn("the stored records were not counted: %s", ErrorKind(r.target, err))
		return
	}
	r.stored = &n
	if others := n - int64(own); others > 0 {
		r.warn("the keyspace holds %d records, of which at least %d are left from earlier runs", n, others)
	} else if n < int64(r.options.Keys) {
		r.warn("the keyspace holds only %d of the %d records: load them first", n, r.options.Keys)
	}
}
