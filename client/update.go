package client

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// These errors tell the hooks why a transaction ended.
const (
	errRolledBack = sentinel("kv: transaction rolled back")
	errPanicked   = sentinel("kv: the transaction's function panicked")
)

// Update runs fn in a transaction and commits it atomically. If data that fn read has changed in
// the meantime, Update calls fn again with a new Tx, until the commit succeeds, the context ends or
// WithMaxAttempts is reached. fn should therefore have no side effects outside the Tx (see
// Tx.OnCommit). If the context has no deadline and the conflicts do not end, Update logs a warning
// that names the key (see WithLogger).
//
// For a contended key, fn may see a write that is still being committed. If a failure then loses that
// write, Update discards the attempt with its error or panic, and calls fn again.
//
// If fn returns an error, the transaction is rolled back and the error is returned unchanged. A
// panic also rolls back, and is propagated. If the context ends before the outcome of the commit is
// known, the error is an *AmbiguousError.
//
// Update does not retry a request that has timed out, which takes 10 seconds if the context has no
// deadline. To wait out a longer outage, set a deadline.
func (c *Client) Update(
	ctx context.Context, fn func(ctx context.Context, tx *Tx) error, opts ...TxOption,
) (Commit, error) {
	r, id := newRun(c, opts, true)
	if r.settings.bad != nil {
		return Commit{}, typed(r.settings.bad)
	}
	ctx = r.start(ctx, id)
	var previous error
	for {
		r.attempts++
		tx := newAttempt(c, r, id, r.attempts)
		tx.previous = previous
		done, why, err := r.try(ctx, tx, fn)
		if why == nil {
			return r.end(ctx, tx.attempt, done, err)
		}
		if r.settings.attemptsMax > 0 && r.attempts >= r.settings.attemptsMax {
			return r.end(ctx, tx.attempt, done, err)
		}
		r.warnOfRepeats(ctx, tx.attempt, err)
		if gone := r.pause(ctx, tx, err); gone != nil {
			return r.end(ctx, tx.attempt, done, fmt.Errorf("%w: attempt %d of the transaction had failed with: %w",
				gone, r.attempts, err))
		}
		id, previous = c.router.NewID(), err
	}
}

// UpdateValue is like Update, for a function that also returns a value. It returns the value from
// the attempt that committed.
func UpdateValue[T any](
	ctx context.Context, c *Client, fn func(ctx context.Context, tx *Tx) (T, error), opts ...TxOption,
) (T, Commit, error) {
	var value, zero T
	done, err := c.Update(ctx, func(ctx context.Context, tx *Tx) (err error) {
		value, err = fn(ctx, tx)
		return err
	}, opts...)
	if err != nil {
		return zero, done, err
	}
	return value, done, nil
}

// Begin starts a transaction that the caller must end with Commit or Rollback. Conflicts are not
// retried: after one, continue with Tx.Again, because a new Begin loses the transaction's age.
// Prefer Update wherever the transaction fits in a function.
func (c *Client) Begin(ctx context.Context, opts ...TxOption) (*Tx, error) {
	switch {
	case ctx.Err() != nil:
		return nil, typed(ended(ctx))
	case c.closed.Load():
		return nil, typed(c.errClosed())
	}
	r, id := newRun(c, opts, false)
	if r.settings.bad != nil {
		return nil, typed(r.settings.bad)
	}
	r.hooked = r.start(ctx, id)
	r.attempts = 1
	return newAttempt(c, r, id, 1), nil
}

// run is the state of a transaction across all its attempts.
type run struct {
	client   *Client
	settings txSettings
	managed  bool            // started by Update, not Begin
	hooked   context.Context // for Begin: the context returned by the hooks
	call     hookedCall
	meter    *router.Meter
	spans    []router.RPC // the requests sent so far; recorded only with WithTrace
	age      kv.Age
	began    time.Time
	attempts int
	latest   atomic.Pointer[attempt]
	backoff  time.Duration
	losses   losses
	repeats  repeats
	over     bool // committed or possibly committed, so no attempt may follow
}

func newRun(c *Client, opts []TxOption, managed bool) (*run, TxID) {
	r := &run{client: c, managed: managed, began: time.Now()}
	for _, o := range opts {
		o(&r.settings)
	}
	var trace *[]router.RPC
	if r.settings.trace != nil {
		trace = &r.spans
	}
	r.meter = router.NewMeter(trace)
	r.age = newAge(c.router, r.settings.priority, r.began)
	return r, c.router.NewID()
}

// priorityStep is the age that one priority level adds to a transaction.
const priorityStep = time.Hour

// newAge returns the age that orders a transaction in lock conflicts: the newest observed
// timestamp, shifted by the priority, followed by random bytes that break ties.
func newAge(r *router.Router, p Priority, now time.Time) (age kv.Age) {
	at, _ := r.Observed()
	if at == 0 {
		at = kv.MakeTimestamp(now.UnixMilli(), 0)
	}
	millis := max(at.UnixMillis()-int64(p)*priorityStep.Milliseconds(), 1)
	binary.BigEndian.PutUint64(age[:8], uint64(kv.MakeTimestamp(millis, at.Counter())))
	id := r.NewID()
	copy(age[8:], id[:])
	return age
}

// start notifies the hooks that the transaction begins.
func (r *run) start(ctx context.Context, id TxID) context.Context {
	ctx, r.call = r.client.hooks.begin(ctx, CallInfo{Method: "transaction", Keyspace: r.client.keyspace}, nil)
	if h := r.client.hooks.TxStart; h != nil {
		return h(ctx, id, r.settings.tag)
	}
	return ctx
}

// try runs one attempt: fn, followed by the commit. err is the attempt's error, and why is set if
// another attempt may succeed.
func (r *run) try(
	whole context.Context, tx *Tx, fn func(context.Context, *Tx) error,
) (done Commit, why *kv.Error, err error) {
	returned := false
	defer tx.view.close()
	defer func() {
		tx.close()
		if returned {
			return
		}
		// A panic is a result too (rule F18). Recovering only if it is void preserves the stack of others.
		if lost := tx.view.confirm(whole); lost != nil && recover() != nil {
			done, err = Commit{ID: tx.id}, tx.commitError(lost)
			if lost.Kind == kv.Conflict {
				why = lost
			}
		} else {
			_, _ = r.end(whole, tx.attempt, Commit{ID: tx.id}, errPanicked) // only to notify the hooks
		}
	}()
	info := CallInfo{Method: "attempt", Keyspace: r.client.keyspace, Attempt: r.attempts}
	ctx, call := r.client.hooks.begin(whole, info, nil)
	defer call.end(&err)
	err = errPanicked // overwritten unless fn panics
	err = fn(ctx, tx)
	returned = true
	tx.close()
	done.ID = tx.id
	// This precedes fn's own error, because fn may have ignored the failed read or reported it as
	// something else.
	if tx.overtaken != nil {
		return done, tx.overtaken, tx.commitError(tx.overtaken)
	}
	if err == nil {
		done, why = tx.commit(ctx)
	}
	// Unless a commit has settled them, the result may rest on versions that are lost.
	if lost := tx.view.confirm(ctx); lost != nil {
		why, err = lost, nil
	}
	if err != nil {
		if tx.keyspaceRecreated(ctx, err) {
			why = kv.AsError(err)
		}
		return done, why, err
	}
	if why == nil {
		return done, nil, nil
	}
	err = tx.commitError(tx.explain(why))
	// These kinds prove that the attempt did not commit. Ambiguous is never retried, because a
	// second run of fn could apply its writes twice.
	switch why.Kind {
	case kv.Conflict, kv.Aborted, kv.TooOld:
		return done, why, err
	}
	if !tx.keyspaceRecreated(ctx, err) {
		why = nil
	}
	return done, why, err
}

// explain adds the previous attempt's failure to a timeout, which that failure has helped to cause.
func (a *attempt) explain(err *kv.Error) *kv.Error {
	if a.previous == nil || err.Kind != kv.Timeout && !err.Late {
		return err
	}
	return err.WithMessage("%s; the previous attempt of the transaction had failed with: %v", err.Quote(), a.previous)
}

// keyspaceRecreated reports whether the attempt failed because a keyspace was dropped and created
// again.
func (a *attempt) keyspaceRecreated(ctx context.Context, err error) bool {
	if kv.KindOf(err) != kv.NotFound {
		return false
	}
	for _, ks := range a.view.known() {
		if ks.CheckReadAt(a.view.timestamp()) != nil || a.client.In(ks.Name).recreated(ctx, ks, kv.AsError(err)) {
			return true
		}
	}
	return false
}

// pause waits before the next attempt. It returns an error if the context has ended or the client
// is closed.
func (r *run) pause(ctx context.Context, tx *Tx, err error) error {
	wait := r.jitter(err)
	if h := r.client.hooks.TxRetry; h != nil {
		h(ctx, tx.id, r.attempts, err, wait)
	}
	r.client.settle(tx.id, err)
	r.backoff += wait
	if wait == 0 && ctx.Err() == nil {
		return nil
	}
	waited := r.client.router.Wait(ctx, wait)
	switch {
	case waited:
		return nil
	case ctx.Err() != nil:
		return typed(ended(ctx))
	}
	return typed(r.client.errClosed())
}

// jitter returns the delay before the next attempt. The first conflict is retried immediately,
// because the winning transaction has finished, and the retry waits its turn for the keys at their
// leaders anyway (see claims).
func (r *run) jitter(err error) time.Duration {
	overtaken := errors.Is(err, ErrConflict)
	switch {
	case overtaken && r.attempts == 1:
		return 0
	case overtaken:
		return r.client.router.Jitter(r.attempts - 2)
	}
	return r.client.router.Jitter(r.attempts - 1)
}

// end finishes the transaction. It fills in the statistics and runs the OnCommit functions and the
// hooks.
func (r *run) end(ctx context.Context, a *attempt, done Commit, err error) (Commit, error) {
	defer r.call.end(&err)
	a.releaseClaims(ctx)
	done.Stats.Attempts = r.attempts
	done.Stats.RPCs = r.meter.Sends()
	done.Stats.Backoff = r.backoff
	done.Stats.Elapsed = time.Since(r.began)
	if t := r.settings.trace; t != nil {
		t.Attempts = r.attempts
		t.Spans = nil
		for _, s := range r.spans {
			t.add(rpcInfo(s))
		}
	}
	r.client.settle(done.ID, err)
	r.over = r.over || outcomeFromError(err) != Aborted
	if err == nil {
		for _, fn := range a.onCommit {
			fn(done)
		}
	}
	if h := r.client.hooks.TxEnd; h != nil {
		if r.hooked != nil {
			ctx = r.hooked
		}
		h(ctx, done, err)
	}
	return done, err
}
