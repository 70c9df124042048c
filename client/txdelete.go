package client

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// deletedRangesAtOnce is the number of deleted ranges whose first pages a commit requests together.
// Those pages are small, and the others are read for one range at a time.
const deletedRangesAtOnce = 32

// expand converts the ranges of DeleteRange into deletions of the keys that exist at the
// transaction's timestamp, and adds the ranges to the read set. The attempt must be closed.
func (a *attempt) expand(ctx context.Context) *kv.Error {
	left := kv.CommitKeysMax
	for _, s := range a.spaces {
		left -= s.writes.count()
	}
	for _, s := range a.sorted() {
		for some := range slices.Chunk(s.writes.clearedIn(Range{}), deletedRangesAtOnce) {
			n, err := a.deleteIn(ctx, s, some, left)
			if err != nil {
				return err
			}
			left -= n
		}
	}
	return nil
}

// deleteIn buffers a deletion for each stored key in the ranges. It fails if there are more than limit.
func (a *attempt) deleteIn(ctx context.Context, s *space, ranges []kv.Span, limit int) (n int, err *kv.Error) {
	ks, err := a.view.keyspace(ctx, s.name)
	if err != nil {
		return 0, err
	}
	scans, err := a.scanKeys(ctx, ks, ranges)
	defer func() {
		for _, found := range scans {
			found.close()
		}
	}()
	if err != nil {
		return 0, err
	}
	for i, found := range scans {
		for ; found.more; err = found.advance() {
			key := slices.Clone(ks.UserKey(found.next.Key))
			if _, written := s.writes.find(key); written {
				continue
			}
			n++
			if n > limit {
				return n, kv.LimitError("keys of one commit", kv.CommitKeysMax, int64(kv.CommitKeysMax-limit+n),
					"delete the range in several transactions")
			}
			s.writes.set(&buffered{key: key, kind: kv.WriteDelete})
			if a.anchor == nil {
				a.anchor = &anchor{space: s, key: key}
			}
		}
		if err != nil {
			return n, err
		}
		// A key that another transaction inserts after the scan would survive the deletion. With
		// the range in the read set, it causes a conflict instead.
		s.reads.noteSpan(Range{Start: ranges[i].Start, End: ranges[i].End})
	}
	return n, nil
}

// scanKeys opens a scan of the keys of each range, concurrently. The caller must close the scans, even
// after an error.
func (a *attempt) scanKeys(ctx context.Context, ks kv.Keyspace, ranges []kv.Span) ([]*rows, *kv.Error) {
	scans, errs := make([]*rows, len(ranges)), make([]*kv.Error, len(ranges))
	open := func(i int) {
		q, _ := queryOf(ks, Range{Start: ranges[i].Start, End: ranges[i].End}, &scanSettings{keysOnly: true})
		q.Urgent = true // the commit waits for the scan, and conflicts with every write meanwhile
		scans[i], errs[i] = a.view.scan(ctx, q)
	}
	var opening sync.WaitGroup
	for i := range ranges {
		if a.view.timestamp() != 0 {
			opening.Go(func() { open(i) })
			continue
		}
		// This scan fixes the timestamp. After a failure, each other one would wait as long again.
		open(i)
		if errs[i] != nil {
			break
		}
	}
	opening.Wait()
	return scans, cmp.Or(errs...)
}
