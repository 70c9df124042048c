package client

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// Put sets a key to a value.
func (c *Client) Put(ctx context.Context, key, value []byte, opts ...WriteOption) (Commit, error) {
	done, _, err := c.write(ctx, "put", key, kv.Write{Kind: kv.WritePut, Value: value}, opts)
	return done, err
}

// Delete deletes a key. It is not an error if the key does not exist.
func (c *Client) Delete(ctx context.Context, key []byte, opts ...WriteOption) (Commit, error) {
	done, _, err := c.write(ctx, "delete", key, kv.Write{Kind: kv.WriteDelete}, opts)
	return done, err
}

// CompareAndSet sets a key if it meets the condition want. Otherwise it writes nothing and returns
// an *ExpectationError, which matches ErrCAS.
func (c *Client) CompareAndSet(
	ctx context.Context, key []byte, want Expect, value []byte, opts ...WriteOption,
) (Commit, error) {
	if err := want.check(); err != nil {
		return Commit{}, typed(err)
	}
	w := kv.Write{Kind: kv.WritePut, Value: value, Expect: want.expect}
	done, _, err := c.write(ctx, "compare_and_set", key, w, opts)
	return done, err
}

// Add atomically adds delta to a key that holds a decimal integer, and returns the sum. A missing
// key counts as 0. The key keeps its TTL and lease, unless an option says otherwise.
func (c *Client) Add(ctx context.Context, key []byte, delta int64, opts ...WriteOption) (int64, Commit, error) {
	done, sums, err := c.write(ctx, "add", key, kv.Write{Kind: kv.WriteAdd, Delta: delta}, opts)
	if err != nil {
		return 0, done, err
	}
	if len(sums) != 1 {
		return 0, done, typed(kv.Errorf(kv.Internal, "the addition was committed at %s, but the response has no sum",
			done.Timestamp))
	}
	return sums[0], done, nil
}

// write executes a transaction that consists of a single write.
func (c *Client) write(
	ctx context.Context, method string, key []byte, w kv.Write, opts []WriteOption,
) (_ Commit, _ []int64, failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: method, Keyspace: c.keyspace}, key)
	defer call.end(&failure)
	if err := checkKey(key); err != nil {
		return Commit{}, nil, typed(err)
	}
	if len(w.Value) > kv.ValueBytesMax {
		return Commit{}, nil, typed(kv.LimitError("value bytes", kv.ValueBytesMax, int64(len(w.Value)),
			"store the value in parts"))
	}
	if len(opts) > 0 {
		s := writeSettings{expect: Expect{w.Expect}}
		for _, o := range opts {
			o(&s)
		}
		w.Expect = s.expect.expect
		var err *kv.Error
		if w.Life, err = s.life(w.Kind); err == nil && s.lease != nil {
			err = s.lease.mark(ctx)
		}
		if err != nil {
			return Commit{}, nil, typed(err)
		}
		if w.Life.Mode != kv.LifeDefault && c.indexed(ctx) {
			return c.writeIndexed(ctx, key, w, opts)
		}
	}
	for {
		ks, err := c.ownKeyspace(ctx)
		if err != nil {
			return Commit{}, nil, typed(err)
		}
		if w.Kind == kv.WriteAdd && c.converting(ctx, c.keyspace) ||
			w.Expect.Kind == kv.ExpectPresent && c.router.ClusterVersion() < kv.VersionSafeDefaults {
			return c.writeIndexed(ctx, key, w, opts)
		}
		w.Key = ks.FullKey(key)
		done, sums, err := c.commitOne(ctx, ks, key, &w)
		if !c.recreated(ctx, ks, err) {
			return done, sums, c.writeError(ks, key, err, done)
		}
	}
}

// commitOne runs a single write to completion.
func (c *Client) commitOne(ctx context.Context, ks kv.Keyspace, key []byte, w *kv.Write) (Commit, []int64, *kv.Error) {
	start := time.Now()
	call := c.router.NewCall()
	defer call.Release()
	call.Writes[0] = *w
	call.Commit = kv.Commit{Writes: call.Writes[:]}
	call.Op = routing.Op{Key: w.Key, Request: kv.Request{Commit: &call.Commit}}
	if c.hooks.TxStart != nil {
		call.Op.FirstID = c.router.NewID()
		ctx = c.hooks.TxStart(ctx, call.Op.FirstID, "")
	}
	if c.hooks.TxRetry != nil {
		call.OnRetry = func(id kv.TxID, sends int, why *kv.Error, wait time.Duration) {
			c.hooks.TxRetry(ctx, id, sends, typed(why), wait)
		}
	}
	a, err := call.Do(ctx)
	stats := call.Stats()
	done := Commit{Stats: TxStats{
		Attempts: stats.Attempts, Partitions: 1, RPCs: stats.Sends, WrittenKeys: 1, OnePhase: true,
		Backoff: stats.Backoff, Elapsed: time.Since(start),
	}}
	named, anchor := call.Named()
	if named != nil {
		done.ID = named.ID
	}
	var sums []int64
	switch {
	case err == nil:
		done.Timestamp = a.Timestamp
		sums = a.Sums
	case err.Kind == kv.Ambiguous:
		c.unsettled.add(commitRef{
			id:        named.ID,
			term:      named.Term,
			asOf:      named.AsOf,
			partition: anchor,
			keyspace:  ks.Name,
			key:       key,
		})
	}
	if err == nil {
		c.settled.add(done.ID, Committed)
	} else {
		c.settle(done.ID, err)
	}
	if c.hooks.TxEnd != nil {
		c.hooks.TxEnd(ctx, done, c.writeError(ks, key, err, done))
	}
	return done, sums, err
}

// writeError converts the error of a single write to this package's error types.
func (c *Client) writeError(ks kv.Keyspace, key []byte, err *kv.Error, done Commit) error {
	if err == nil {
		return nil
	}
	switch err.Kind {
	case kv.Ambiguous:
		ref, _ := c.unsettled.find(done.ID)
		return &AmbiguousError{ID: done.ID, Token: c.tokenOf(ref), Cause: err}
	case kv.Expectation:
		e := &ExpectationError{Key: append([]byte(nil), key...), cause: err}
		if a := err.Actual; a != nil {
			e.Found = true
			e.Actual = pairOf(key, a.Value, a.Version)
		}
		return e
	case kv.Conflict:
		return &ConflictError{
			Key:      slices.Clone(key),
			Reason:   err.Message,
			Holder:   err.ID,
			Attempts: done.Stats.Attempts,
			cause:    err,
		}
	}
	return typed(ks.UserError(err))
}
