package client

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// batchParallelMax is the maximum number of a Batch's operations in flight.
const batchParallelMax = 128

// Batch collects independent operations for Client.Do. A batch is not atomic, and its operations
// run in no particular order.
type Batch struct {
	client *Client
	ops    []func(ctx context.Context) error
}

// Result is the result of one operation of a Batch.
type Result[T any] struct {
	value T
	err   error
}

// Value returns the operation's result. Before Do has returned, the error is ErrNotSent.
func (r *Result[T]) Value() (T, error) { return r.value, r.err }

func add[T any](b *Batch, op func(ctx context.Context) (T, error)) *Result[T] {
	r := &Result[T]{err: ErrNotSent}
	b.ops = append(b.ops, func(ctx context.Context) error {
		r.value, r.err = op(ctx)
		return r.err
	})
	return r
}

// Get adds a read of a key to the batch.
func (b *Batch) Get(key []byte) *Result[Pair] {
	key = slices.Clone(key)
	return add(b, func(ctx context.Context) (Pair, error) { return b.client.Get(ctx, key) })
}

// Put adds a write of a key to the batch.
func (b *Batch) Put(key, value []byte) *Result[Commit] {
	key, value = slices.Clone(key), slices.Clone(value)
	return add(b, func(ctx context.Context) (Commit, error) { return b.client.Put(ctx, key, value) })
}

// Delete adds a deletion of a key to the batch.
func (b *Batch) Delete(key []byte) *Result[Commit] {
	key = slices.Clone(key)
	return add(b, func(ctx context.Context) (Commit, error) { return b.client.Delete(ctx, key) })
}

// Do calls fn to fill a batch, runs the operations concurrently, and waits for all of them. It
// returns the joined errors of the failed operations. A Get of a missing key does not count as a
// failure.
func (c *Client) Do(ctx context.Context, fn func(b *Batch)) (failure error) {
	b := &Batch{client: c}
	fn(b)
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "batch", Keyspace: c.keyspace, Size: len(b.ops)}, nil)
	defer call.end(&failure)
	errs := make([]error, len(b.ops))
	next := make(chan int)
	var workers sync.WaitGroup
	for range min(batchParallelMax, len(b.ops)) {
		workers.Go(func() {
			for i := range next {
				errs[i] = b.ops[i](ctx)
			}
		})
	}
	for i := range b.ops {
		next <- i
	}
	close(next)
	workers.Wait()
	for i, err := range errs {
		if errors.Is(err, ErrNotFound) {
			errs[i] = nil
		}
	}
	return errors.Join(errs...)
}
