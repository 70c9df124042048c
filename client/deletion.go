package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// These limits keep each commit of DeleteInBatches small, so that it delays other writers only briefly.
const (
	deletionKeysMax  = 4096
	deletionBytesMax = 512 << 10 // of keys
)

// DeleteInBatches deletes a range of any size, in key order, and returns the number of keys deleted.
// Unlike Tx.DeleteRange, it is not atomic: it commits many transactions, readers see the range shrink,
// and a key that is written during the call may or may not be deleted. It refuses the zero Range, an
// empty prefix and an empty bound (see Range).
//
// Unless progress is nil, it is called after each commit with the count so far and the part of the range
// that remains. If the first commit is not reached or fails, it is called once with 0 and r. To resume
// after an error or a crash, pass the last reported part, or r again. After ErrAmbiguous, one more batch
// may have been deleted than was reported.
//
// The call fails with ErrNoKeyspace if the keyspace is dropped, even if its name is reused.
func (c *Client) DeleteInBatches(
	ctx context.Context, r Range, progress func(deleted int64, rest Range),
) (deleted int64, failure error) {
	defer func() {
		// Otherwise the caller would have no range to resume with.
		if failure != nil && deleted == 0 && progress != nil {
			progress(0, r.clone())
		}
	}()
	if err := r.checkDeletion(); err != nil {
		return 0, typed(err)
	}
	id, err := c.KeyspaceID(ctx)
	if err != nil {
		return 0, err
	}
	c, r = c.Pinned(id), r.clone()
	for more := true; more && !r.empty(); {
		b, _, err := UpdateValue(ctx, c, func(ctx context.Context, tx *Tx) (deletion, error) {
			return deleteBatch(ctx, tx, r)
		})
		if err != nil || b.keys == 0 {
			return deleted, err
		}
		deleted += b.keys
		r.Start = b.last.Next()
		more = b.full()
		if progress != nil {
			progress(deleted, r.clone())
		}
	}
	return deleted, nil
}

// deletion describes one transaction of DeleteInBatches.
type deletion struct {
	keys, bytes int64
	last        kv.Key
}

func (d deletion) full() bool { return d.keys == deletionKeysMax || d.bytes >= deletionBytesMax }

// deleteBatch deletes the first keys of r. It peeks, so that writers in the range cannot make it conflict.
func deleteBatch(ctx context.Context, tx *Tx, r Range) (d deletion, _ error) {
	for p, err := range tx.Peek().Scan(ctx, r, KeysOnly(), Limit(deletionKeysMax)) {
		if err != nil {
			return d, err
		}
		tx.Delete(p.Key)
		d = (deletion{d.keys + 1, d.bytes + int64(len(p.Key)), p.Key})
		if d.full() {
			break
		}
	}
	return d, nil
}
