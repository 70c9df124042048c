package transfer

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/kvd-db/kvd/cmd/kvcli/literal"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/kv"
)

// Writer is the subset of a store that Import uses.
type Writer interface {
	Put(ctx context.Context, key, value []byte) (store.Commit, error)
	PutFor(ctx context.Context, key, value []byte, l store.Lifetime) (store.Commit, error)
	Outcome(ctx context.Context, id kv.TxID) (kv.Outcome, error)
}

// Import writes all items. It stops at the first item that cannot be written.
func Import(ctx context.Context, w Writer, items iter.Seq2[Item, error], o Options) (Summary, error) {
	r, written := newRunner(o), newRepeats(repeatsTrackedMax)
	sum, err := r.run(ctx, items, func(ctx context.Context, j *job) error {
		err := r.write(ctx, w, &j.item, j.value)
		if err == nil {
			r.meter.success(len(j.value))
			if o.Repeats {
				written.add(j.item.Key)
			}
		}
		return err
	})
	sum.Replaced = written.found
	return sum, err
}

// runner distributes items to workers.
type runner struct {
	options  Options
	meter    meter
	budget   *budget
	order    order
	suspects suspects // used by Verify

	mu       sync.Mutex
	firstAt  int // source index of the item that caused firstErr
	firstErr error
}

func newRunner(o Options) *runner {
	o = o.withDefaults()
	return &runner{
		options: o, budget: newBudget(o.BytesInFlight, o.Workers+waitingMax),
		order: order{busy: map[string][]job{}}, suspects: suspects{all: map[string]suspect{}},
	}
}

// job is an item in progress. held is the number of bytes that it reserved from the budget.
type job struct {
	index int
	item  Item
	value []byte
	held  int64
}

// run calls do for each item on the workers. Items with the same key run sequentially in source
// order, and all other items run concurrently.
func (r *runner) run(ctx context.Context, items iter.Seq2[Item, error], do func(context.Context, *job) error) (Summary, error) {
	jobs := make(chan job)
	var workers sync.WaitGroup
	for range r.options.Workers {
		workers.Go(func() {
			for j := range jobs {
				for more := true; more; j, more = r.order.next(j.item.Key) {
					r.work(ctx, &j, do)
					r.budget.give(j.held)
				}
			}
		})
	}
	stop := r.reportProgress()
	r.feed(ctx, items, jobs)
	close(jobs)
	workers.Wait()
	stop()
	r.reportSuspect()
	return r.meter.finish(r.firstErr != nil), r.firstErr
}

// work runs a job, unless an earlier item has already failed.
func (r *runner) work(ctx context.Context, j *job, do func(context.Context, *job) error) {
	if r.failedBefore(j.index) {
		return
	}
	if err := do(ctx, j); err != nil {
		r.fail(j.index, err)
	}
}

// feed reads items in order and dispatches them until one fails. All items before the failed one
// have been dispatched by then, so the first failure in source order is always found.
func (r *runner) feed(ctx context.Context, items iter.Seq2[Item, error], jobs chan<- job) {
	index := 0
	for item, err := range items {
		index++
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			r.fail(index, err)
			return
		}
		if r.failedBefore(index) {
			return
		}
		if item.Skip != "" {
			r.meter.skip()
			r.options.Skipped(item.Key, item.Skip)
			continue
		}
		j := job{index: index, item: item, held: item.Bytes}
		r.budget.take(j.held)
		if j.value, err = item.Read(); err != nil {
			r.budget.give(j.held)
			r.fail(index, fmt.Errorf("%s: %w", literal.Format(item.Key), err))
			return
		}
		r.meter.start()
		if r.order.enter(j) {
			jobs <- j
		}
	}
}

func (r *runner) fail(index int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.firstErr == nil || index < r.firstAt {
		r.firstAt, r.firstErr = index, err
	}
}

func (r *runner) failedBefore(index int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.firstErr != nil && r.firstAt < index
}

func (r *runner) reportProgress() (stop func()) {
	if r.options.Progress == nil {
		return func() {}
	}
	quit := make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() {
		tick := time.NewTicker(progressInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				r.options.Progress(r.meter.progress())
			case <-quit:
				return
			}
		}
	})
	return func() { close(quit); done.Wait() }
}

// retries holds the retry deadline and backoff state of one key.
type retries struct {
	until time.Time
	pause time.Duration // 0 before the first retry
}

var retryPauses = backoff.Policy{Min: 10 * time.Millisecond, Max: time.Second}

// wait sleeps before the next attempt. It returns false if the retry deadline would pass or ctx is
// done.
func (r *runner) wait(ctx context.Context, p *retries) bool {
	p.pause = retryPauses.Next(p.pause)
	pause := backoff.Jitter(p.pause)
	if time.Now().Add(pause).After(p.until) {
		return false
	}
	r.meter.retry()
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// write puts a key, retrying until the write is known to have succeeded.
func (r *runner) write(ctx context.Context, w Writer, item *Item, value []byte) error {
	key := item.Key
	p := retries{until: time.Now().Add(r.options.RetryFor)}
	for {
		err := r.attempt(ctx, func(ctx context.Context) (err error) {
			if item.Expires.IsZero() {
				_, err = w.Put(ctx, key, value)
			} else {
				_, err = w.PutFor(ctx, key, value, store.Lifetime{TTL: max(time.Until(item.Expires), time.Millisecond)})
			}
			return err
		})
		if err == nil {
			return nil
		}
		if kv.KindOf(err) == kv.Ambiguous {
			outcome := r.resolve(ctx, w, err, &p)
			if outcome == kv.OutcomeCommitted {
				return nil
			}
			if outcome == kv.OutcomeUnknown {
				return named(key, err)
			}
		} else if !retryable(err) {
			return named(key, err)
		}
		if !r.wait(ctx, &p) {
			return named(key, err)
		}
	}
}

// resolve queries the outcome of a write whose response was lost, retrying until it is known. The
// query makes the outcome final, so an aborted write can safely be resent.
func (r *runner) resolve(ctx context.Context, w Writer, ambiguous error, p *retries) kv.Outcome {
	id := kv.AsError(ambiguous).ID
	if id.IsZero() {
		return kv.OutcomeUnknown
	}
	for {
		outcome := kv.OutcomeUnknown
		err := r.attempt(ctx, func(ctx context.Context) (err error) {
			outcome, err = w.Outcome(ctx, id)
			return err
		})
		if err == nil && outcome != kv.OutcomeUnknown {
			return outcome
		}
		if err != nil && !retryable(err) || !r.wait(ctx, p) {
			return kv.OutcomeUnknown
		}
	}
}

func (r *runner) attempt(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, r.options.OpTimeout)
	defer cancel()
	return do(ctx)
}

// retryable reports whether another attempt may succeed and the failed attempt definitely has no
// effect. A bare context error gives no such guarantee.
func retryable(err error) bool {
	var e *kv.Error
	if !errors.As(err, &e) {
		return false
	}
	switch e.Kind {
	case kv.Unavailable, kv.Timeout, kv.NotLeader, kv.WrongPartition, kv.StaleTerm, kv.Conflict, kv.Aborted:
		return true
	}
	return false
}

// named prefixes an error's message with the key and preserves its kind.
func named(key []byte, err error) error {
	var e *kv.Error
	if !errors.As(err, &e) {
		return fmt.Errorf("%s: %w", literal.Format(key), err)
	}
	c := *e
	c.Message = literal.Format(key) + ": " + e.Message
	var ambiguous *store.AmbiguousError
	if errors.As(err, &ambiguous) {
		return &store.AmbiguousError{Cause: &c, Token: ambiguous.Token}
	}
	return &c
}
