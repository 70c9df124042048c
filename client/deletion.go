package client

import (
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// These limits keep each commit of DeleteInBatches small, so that it delays other writers only briefly.
const (
	deletionKeysMax  = 4096
	deletionBytesMax = 512 << 10 // of keys
)

// DeleteInBatches deletes a range of any size, in key order, and returns the number of keys deleted.
// The nodes find the keys, which are not sent to the client. Unlike Tx.DeleteRange, it is not atomic:
// it commits many transactions, readers see the range shrink, and a key that is written during the call
// may or may not be deleted. It refuses the zero Range, an empty prefix and an empty bound (see Range).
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
	r = r.clone()
	failure = c.deleteInBatches(ctx, r, func(d router.Deletion) {
		deleted += d.Keys
		if progress != nil {
			progress(deleted, r.restAfter(d).clone())
		}
	})
	if failure != nil && deleted == 0 && progress != nil { // otherwise the caller would have no range to resume with
		progress(0, r)
	}
	return deleted, failure
}

// DeleteInBatches is like Client.DeleteInBatches, but reports each commit with its timestamp.
func (internal) DeleteInBatches(ctx context.Context, c *Client, r Range, committed func(router.Deletion)) error {
	return c.deleteInBatches(ctx, r, committed)
}

func (c *Client) deleteInBatches(ctx context.Context, r Range, committed func(router.Deletion)) (failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "delete_in_batches", Keyspace: c.keyspace}, r.Start)
	defer call.end(&failure)
	if err := r.checkDeletion(); err != nil {
		return typed(err)
	}
	id, err := c.KeyspaceID(ctx)
	if err != nil {
		return err
	}
	for pinned := c.Pinned(id); !r.empty(); {
		d, err := pinned.commitBatch(ctx, r)
		if err != nil {
			return err
		}
		if d.Keys > 0 {
			committed(d)
		}
		r = r.restAfter(d)
	}
	return nil
}

// restAfter returns the part of r that remains after a batch. It is a valid range to delete even if it is empty.
func (r Range) restAfter(d router.Deletion) Range {
	switch {
	case d.Next != nil:
		r.Start = d.Next
	case r.End != nil:
		r.Start = r.End
	default:
		r.End = r.Start
	}
	return r
}

// commitBatch deletes the first keys of r. It runs the transaction itself if no node would do that more cheaply.
func (c *Client) commitBatch(ctx context.Context, r Range) (router.Deletion, error) {
	if c.router.NodesDeleteBatches() {
		ks, err := c.ownKeyspace(ctx)
		if err != nil {
			return router.Deletion{}, typed(err)
		}
		// Full disks refuse the record of the node's idempotency key, but take plain deletions.
		if d, err := c.router.DeleteBatch(ctx, ks, r.Start, r.End); err == nil || err.Kind != kv.DiskFull {
			return d, typed(err)
		}
	}
	d, done, err := UpdateValue(ctx, c, func(ctx context.Context, tx *Tx) (router.Deletion, error) {
		return deleteBatch(ctx, tx, r)
	})
	d.Timestamp = done.Timestamp
	return d, err
}

// deleteBatch deletes the first keys of r. It peeks, so that writers in the range cannot make it conflict.
func deleteBatch(ctx context.Context, tx *Tx, r Range) (router.Deletion, error) {
	keys, next, err := firstBatch(ctx, tx.Peek(), r)
	for _, key := range keys {
		tx.Delete(key)
	}
	return router.Deletion{Keys: int64(len(keys)), Next: next}, err
}

// firstBatch returns the keys of r that one commit deletes, and the key after them, or nil.
func firstBatch(ctx context.Context, from Reader, r Range) (keys [][]byte, next []byte, _ error) {
	size := 0
	for p, err := range from.Scan(ctx, r, KeysOnly(), Limit(deletionKeysMax+1)) {
		if err != nil {
			return nil, nil, err
		}
		if len(keys) == deletionKeysMax || size >= deletionBytesMax {
			return keys, slices.Clone(p.Key), nil
		}
		keys = append(keys, p.Key)
		size += len(p.Key)
	}
	return keys, nil, nil
}

// DeleteBatch deletes the first keys of r in a transaction. The result has no timestamp.
func (delegate) DeleteBatch(ctx context.Context, tx *Tx, r Range) (router.Deletion, error) {
	return deleteBatch(ctx, tx, r)
}

// DeletedBatch reconstructs the result of a DeleteBatch from the states before and after its commit.
func (delegate) DeletedBatch(ctx context.Context, c *Client, r Range, at Timestamp) (d router.Deletion, _ error) {
	var keys [][]byte
	err := c.View(ctx, func(ctx context.Context, s *Snapshot) (err error) {
		keys, _, err = firstBatch(ctx, s, r)
		return err
	}, WithSnapshotBound(At(at-1)))
	if err != nil || len(keys) == 0 {
		return d, err
	}
	// The commit has spared the keys that others wrote after its scan.
	after := WithBound(At(at))
	spared, err := c.Count(ctx, Range{Start: keys[0], End: kv.Key(keys[len(keys)-1]).Next()}, after)
	if err != nil {
		return d, err
	}
	d.Keys = int64(len(keys)) - spared
	for p, err := range c.Scan(ctx, r, after, KeysOnly(), Limit(1)) {
		d.Next = p.Key
		return d, err
	}
	return d, nil
}
