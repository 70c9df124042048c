package transfer

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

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
	return &runner{options: o, order: order{busy: map[string][]job{}}, suspects: suspects{all: map[string]suspect{}}}
}

// job is an item in progress. held is the number of bytes that it reserved from the budget.
type job struct {
	index int
	item  Item
	value []byte
	held  int64
}

// handler processes jobs. batch and partition are both nil, or both set.
type handler struct {
	one func(context.Context, *job) error
	// batch processes jobs with different keys. After an error, it returns how many precede the failed one.
	batch     func(context.Context, []job) (done int, _ error)
	partition func(key []byte) kv.PartitionID
}

// errDivide is returned for a batch that one of its jobs may have caused to fail. The jobs then run one by
// one, so that the error names its key, and the items before it are written.
var errDivide = errors.New("the batch was rejected")

// run passes each item to h on the workers. Items with the same key run sequentially in source
// order, and all other items run concurrently.
func (r *runner) run(ctx context.Context, items iter.Seq2[Item, error], h handler) (Summary, error) {
	batches := make(chan []job)
	var workers sync.WaitGroup
	for range r.options.Workers {
		workers.Go(func() {
			for batch := range batches {
				// The jobs that waited for this batch's keys run here too. Sending them to the
				// channel would deadlock once all workers did so.
				for ; len(batch) > 0; batch = r.release(batch) {
					r.work(ctx, batch, h)
				}
			}
		})
	}
	stop := r.reportProgress()
	if h.batch == nil {
		r.budget = newBudget(r.options.BytesInFlight, r.options.Workers+waitingMax)
		r.feed(ctx, items, func(j job) { batches <- []job{j} })
	} else {
		r.budget = newBudget(r.options.BytesInFlight, batchedItemsMax)
		b := startBatcher(h.partition, batches)
		r.feed(ctx, items, b.add)
		b.close()
	}
	close(batches)
	workers.Wait()
	stop()
	r.reportSuspect()
	return r.meter.finish(r.firstErr != nil), r.firstErr
}

// work runs the jobs of a batch that no failed item precedes. They must be in source order.
func (r *runner) work(ctx context.Context, batch []job, h handler) {
	for len(batch) > 0 && r.failedBefore(batch[len(batch)-1].index) {
		batch = batch[:len(batch)-1]
	}
	if len(batch) > 1 {
		done, err := h.batch(ctx, batch)
		batch = batch[done:]
		if err != nil && err != errDivide {
			r.fail(batch[0].index, err)
			return
		}
	}
	for i := 0; i < len(batch) && !r.failedBefore(batch[i].index); i++ {
		if err := h.one(ctx, &batch[i]); err != nil {
			r.fail(batch[i].index, err)
		}
	}
}

// release ends the jobs of a batch, and returns those that have waited for their keys, in source order.
func (r *runner) release(batch []job) (next []job) {
	for i := range batch {
		if j, ok := r.order.next(batch[i].item.Key); ok {
			next = append(next, j)
		}
		r.budget.give(batch[i].held)
	}
	slices.SortFunc(next, func(a, b job) int { return a.index - b.index })
	return next
}

// feed reads items in order and dispatches them until one fails. All items before the failed one
// have been dispatched by then, so the first failure in source order is always found.
func (r *runner) feed(ctx context.Context, items iter.Seq2[Item, error], dispatch func(job)) {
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
			r.meter.skip(item.Expired)
			r.options.Skipped(item.Key, item.Skip)
			continue
		}
		j := job{index: index, item: item, held: item.Bytes + int64(len(item.Key))}
		r.budget.take(j.held)
		if j.value, err = item.Read(); err != nil {
			r.budget.give(j.held)
			r.fail(index, fmt.Errorf("%s: %w", literal.FormatKey(item.Key), err))
			return
		}
		r.meter.start()
		if r.order.enter(j) {
			dispatch(j)
		}
	}
}

// fail records an error, and keeps the one whose item comes first in the source.
func (r *runner) fail(index int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.firstErr == nil || index < r.firstAt {
		r.firstAt = index
		r.firstErr = err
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
	return every(progressInterval, func() { r.options.Progress(r.meter.progress()) })
}

// every calls f at an interval, in a goroutine, until stop is called.
func every(interval time.Duration, f func()) (stop func()) {
	quit := make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				f()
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
func named(key []byte, err error) error { return prefixed(literal.FormatKey(key), err) }

func prefixed(keys string, err error) error {
	var e *kv.Error
	if !errors.As(err, &e) {
		return fmt.Errorf("%s: %w", keys, err)
	}
	e = e.WithMessage("%s: %s", keys, e.Quote())
	var ambiguous *client.AmbiguousError
	if errors.As(err, &ambiguous) {
		return &client.AmbiguousError{ID: ambiguous.ID, Cause: e, Token: ambiguous.Token}
	}
	return e
}
