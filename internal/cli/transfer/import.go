package transfer

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// Writer is the subset of a store that Import uses.
type Writer interface {
	Put(ctx context.Context, key, value []byte) (store.Commit, error)
	PutFor(ctx context.Context, key, value []byte, l store.Lifetime) (store.Commit, error)
	Outcome(ctx context.Context, id kv.TxID) (kv.Outcome, error)
}

// Import writes all items. It stops at the first item that cannot be written. If w is a store.Batcher
// and there are several workers, the items of each partition share commits.
func Import(ctx context.Context, w Writer, items iter.Seq2[Item, error], o Options) (Summary, error) {
	x := &importRun{runner: newRunner(o), to: w, written: newRepeats(repeatsTrackedMax)}
	h := handler{one: x.writeOne}
	if b, ok := w.(store.Batcher); ok && x.options.Workers > 1 {
		x.size, h.partition = newCommitSize(x.options.OpTimeout), b.Partitioner(ctx)
		h.batch = func(ctx context.Context, batch []job) (int, error) { return x.writeBatch(ctx, b, batch) }
	}
	sum, err := x.run(ctx, items, h)
	sum.Replaced = x.written.found
	return sum, err
}

// importRun is the state of one import.
type importRun struct {
	*runner
	to      Writer
	written *repeats
	size    *commitSize // nil unless items are batched
}

// ttl returns the time that an item has left, or 0 if it never expires.
func (i *Item) ttl() time.Duration {
	if i.Expires.IsZero() {
		return 0
	}
	return max(time.Until(i.Expires), time.Millisecond)
}

func (x *importRun) writeOne(ctx context.Context, j *job) error {
	err := x.write(ctx, x.to, func(ctx context.Context) (err error) {
		if ttl := j.item.ttl(); ttl == 0 {
			_, err = x.to.Put(ctx, j.item.Key, j.value)
		} else {
			_, err = x.to.PutFor(ctx, j.item.Key, j.value, store.Lifetime{TTL: ttl})
		}
		return err
	})
	if err != nil {
		return named(j.item.Key, err)
	}
	x.count(*j)
	return nil
}

// writeBatch writes a batch in as few commits as x.size allows. It returns how many jobs it has written.
func (x *importRun) writeBatch(ctx context.Context, to store.Batcher, batch []job) (done int, _ error) {
	var rows []store.Row
	for ; done < len(batch); done += len(rows) {
		err := x.write(ctx, x.to, func(ctx context.Context) error {
			jobs, bytes := x.size.fit(batch[done:]) // a retry may be smaller
			rows = rows[:0]
			for _, j := range jobs {
				rows = append(rows, store.Row{Key: j.item.Key, Value: j.value, TTL: j.item.ttl()})
			}
			began := time.Now()
			err := to.PutMany(ctx, rows)
			x.size.adapt(bytes, time.Since(began), err)
			return err
		})
		switch kind := kv.KindOf(err); {
		case err == nil:
			x.count(batch[done : done+len(rows)]...)
		case len(rows) == 1:
			return done, named(rows[0].Key, err)
		case kind == kv.Denied, kind == kv.Invalid, kind == kv.Limit, kind == kv.DiskFull:
			return done, errDivide
		default:
			return done, prefixed(fmt.Sprintf("%s and %d more keys", literal.Format(rows[0].Key), len(rows)-1), err)
		}
	}
	return done, nil
}

// count records jobs as written.
func (x *importRun) count(jobs ...job) {
	var bytes int64
	for i := range jobs {
		if bytes += int64(len(jobs[i].value)); x.options.Repeats {
			x.written.add(jobs[i].item.Key, jobs[i].value)
		}
		if x.options.Written != nil {
			x.options.Written(&jobs[i].item)
		}
	}
	x.meter.successes(int64(len(jobs)), bytes)
}

// write calls commit until it is known to have succeeded.
func (r *runner) write(ctx context.Context, w Writer, commit func(context.Context) error) error {
	p := retries{until: time.Now().Add(r.options.RetryFor)}
	for {
		err := r.attempt(ctx, commit)
		if err == nil {
			return nil
		}
		if kv.KindOf(err) == kv.Ambiguous {
			outcome := r.resolve(ctx, w, err, &p)
			if outcome == kv.OutcomeCommitted {
				return nil
			}
			if outcome == kv.OutcomeUnknown {
				return err
			}
		} else if !retryable(err) {
			return err
		}
		if !r.wait(ctx, &p) {
			return err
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
