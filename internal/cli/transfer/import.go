package transfer

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// Import writes all items. It stops at the first item that cannot be written. If there are several
// workers, the items of each partition share commits.
func Import(ctx context.Context, w Writer, items iter.Seq2[Item, error], o Options) (Summary, error) {
	x := &importRun{runner: newRunner(o), to: w, written: newRepeats(repeatsTrackedMax)}
	h := handler{one: x.writeOne}
	if x.options.Workers > 1 {
		x.size = newCommitSize(x.options.OpTimeout)
		h.partition = w.Partitioner(ctx)
		h.batch = x.writeBatch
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
	err := x.write(ctx, x.to, func(ctx context.Context) error {
		return x.to.Put(ctx, Row{Key: j.item.Key, Value: j.value, TTL: j.item.ttl()})
	})
	if err != nil {
		return named(j.item.Key, err)
	}
	x.count(*j)
	return nil
}

// writeBatch writes a batch in as few commits as x.size allows. It returns how many jobs it has written.
func (x *importRun) writeBatch(ctx context.Context, batch []job) (done int, _ error) {
	var rows []Row
	for ; done < len(batch); done += len(rows) {
		err := x.write(ctx, x.to, func(ctx context.Context) error {
			jobs, bytes := x.size.fit(batch[done:]) // a retry may be smaller
			rows = rows[:0]
			for _, j := range jobs {
				rows = append(rows, Row{Key: j.item.Key, Value: j.value, TTL: j.item.ttl()})
			}
			began := time.Now()
			err := x.to.PutMany(ctx, rows)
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
			return done, prefixed(fmt.Sprintf("%s and %d more keys", literal.FormatKey(rows[0].Key), len(rows)-1), err)
		}
	}
	return done, nil
}

// count records jobs as written.
func (x *importRun) count(jobs ...job) {
	var bytes int64
	for i := range jobs {
		bytes += int64(len(jobs[i].value))
		if x.options.Repeats {
			x.written.add(jobs[i].item.Key, jobs[i].value)
		}
		if x.options.Written != nil {
			x.options.Written(&jobs[i].item)
		}
	}
	x.meter.successes(int64(len(jobs)), bytes)
}

// write calls commit until it is known to have succeeded. It repeats a commit only if the previous
// one certainly had no effect. A blind repetition could overwrite what another client has written
// in between.
func (r *runner) write(ctx context.Context, w Writer, commit func(context.Context) error) error {
	p := retries{until: time.Now().Add(r.options.RetryFor)}
	for {
		err := r.attempt(ctx, commit)
		if err == nil {
			return nil
		}
		if kv.KindOf(err) == kv.Ambiguous {
			outcome := r.resolve(ctx, w, err, &p)
			if outcome == client.Committed {
				return nil
			}
			if outcome == client.Unknown {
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
func (r *runner) resolve(ctx context.Context, w Writer, ambiguous error, p *retries) client.Outcome {
	var lost *client.AmbiguousError
	if !errors.As(ambiguous, &lost) || lost.ID.IsZero() {
		return client.Unknown
	}
	for {
		outcome := client.Unknown
		err := r.attempt(ctx, func(ctx context.Context) (err error) {
			outcome, err = w.Outcome(ctx, lost.ID)
			return err
		})
		if err == nil && outcome != client.Unknown {
			return outcome
		}
		if err != nil && !retryable(err) || !r.wait(ctx, p) {
			return client.Unknown
		}
	}
}
