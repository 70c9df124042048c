package transfer

import (
	"bytes"
	"context"
	"iter"
	"sync"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// recorder is a Writer and Reader that keeps the last row of each key, so that tests can run in virtual time.
type recorder struct {
	Writer                        // nil, because importSingly uses only Put, and Outcome only after a lost response
	before func(key []byte) error // if set, it can delay or fail each call

	mu     sync.Mutex
	rows   map[string]Row
	writes int
}

func newRecorder() *recorder { return &recorder{rows: map[string]Row{}} }

func (r *recorder) enter(ctx context.Context, key []byte) error {
	if r.before != nil {
		if err := r.before(key); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (r *recorder) Put(ctx context.Context, row Row) error {
	if err := r.enter(ctx, row.Key); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	row.Value = bytes.Clone(row.Value)
	r.rows[string(row.Key)] = row
	r.writes++
	return nil
}

func (r *recorder) Get(ctx context.Context, key []byte) (client.Pair, error) {
	if err := r.enter(ctx, key); err != nil {
		return client.Pair{}, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	row, ok := r.rows[string(key)]
	if !ok {
		return client.Pair{}, client.ErrNotFound
	}
	return client.Pair{Key: key, Value: row.Value}, nil
}

func (r *recorder) LifetimeAt(context.Context, []byte, kv.Timestamp) (kv.Remaining, error) {
	return kv.Remaining{}, nil
}

// written returns the number of writes so far.
func (r *recorder) written() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writes
}

// importSingly is like Import, with one commit for each item, as after a rejected batch.
func importSingly(ctx context.Context, w Writer, items iter.Seq2[Item, error], o Options) (Summary, error) {
	x := &importRun{runner: newRunner(o), to: w, written: newRepeats(repeatsTrackedMax)}
	return x.run(ctx, items, handler{one: x.writeOne})
}

// lostResponse returns the error of a write whose response was lost.
func lostResponse(id kv.TxID) error {
	return &client.AmbiguousError{ID: id, Token: "t-" + id.String(), Cause: kv.Errorf(kv.Ambiguous, "the response was lost")}
}
