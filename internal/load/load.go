package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

// LoadResult describes the load phase, which writes the initial records.
type LoadResult struct {
	Records          int     `json:"records"`
	Seconds          float64 `json:"seconds"`
	RecordsPerSecond float64 `json:"records_per_second"`
	Retries          int64   `json:"retries,omitempty"`
	Values           Sizes   `json:"values_written,omitzero"`
}

// String describes the load phase in one line.
func (l *LoadResult) String() string {
	s := fmt.Sprintf("loaded %d records in %.1f s (%.0f/s)", l.Records, l.Seconds, l.RecordsPerSecond)
	if l.Values.Count > 0 {
		s += fmt.Sprintf(", with %v and %d retries", l.Values, l.Retries)
	}
	return s
}

// Load writes the initial data of a workload with Options.Workers writes in flight, for later runs
// with SkipLoad.
func Load(ctx context.Context, t Target, options Options) (*LoadResult, error) {
	if options.Workload == workloadLists {
		return nil, kv.Errorf(kv.Invalid, "%s starts with empty lists, so it has nothing to load", workloadLists)
	}
	options.loadWorkers = options.Workers
	r, err := newRun(t, options)
	if err != nil {
		return nil, err
	}
	return r.workload.load(ctx)
}

// Parameters of the load phase. The pause before retry n is n times loadRetryPause.
const (
	loadWorkersDefault = 64
	loadAttemptsMax    = 10
	loadRetryPause     = 100 * time.Millisecond
)

// loadWriter is the writer number in values from the load phase. No worker has this number.
const loadWriter = math.MaxUint32

// load writes the records 0..Keys-1.
func load(ctx context.Context, t Target, runID uint64, order ycsb.Order, o Options) (*LoadResult, error) {
	return loadPairs(ctx, t, o, o.Keys, func(n int, key, value []byte) ([]byte, []byte) {
		key = ycsb.AppendKey(key, uint64(n), order)
		return key, AppendValue(value, key, Stamp{Run: runID, Writer: loadWriter, Sequence: uint64(n) + 1},
			o.ValueBytes)
	})
}

// checkLoaded checks that the last record exists if the load phase was skipped, so that records
// that were never written are not reported as lost. It ignores other errors, which the run counts.
func checkLoaded(ctx context.Context, r *run, records int, order ycsb.Order) error {
	if !r.options.SkipLoad || describe(r.target).StaleReads {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.options.OpTimeout)
	defer cancel()
	key := ycsb.AppendKey(nil, uint64(records-1), order)
	if _, err := r.target.Get(ctx, key); errors.Is(err, ErrNotFound) {
		return kv.Errorf(kv.Invalid, "the last of %d records (%s) is missing: use the --keys and workload that loaded the records, or omit --skip-load", records, key)
	}
	return nil
}

// loadPairs writes count pairs. appendPair appends the key and value of pair n to empty buffers.
func loadPairs(
	ctx context.Context, t Target, o Options, count int, appendPair func(n int, key, value []byte) ([]byte, []byte),
) (*LoadResult, error) {
	l := &loader{target: t, options: o, count: count, appendPair: appendPair, shown: time.Now()}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	began := time.Now()
	var all sync.WaitGroup
	for range min(cmp.Or(o.loadWorkers, loadWorkersDefault), count) {
		all.Go(func() {
			if err := l.work(ctx); err != nil {
				cancel(err)
			}
		})
	}
	all.Wait()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	seconds := time.Since(began).Seconds()
	return &LoadResult{
		Records: int(l.written.Count), Seconds: seconds, Values: l.written,
		RecordsPerSecond: float64(l.written.Count) / max(seconds, 1e-9),
		Retries:          l.retries.Load(),
	}, nil
}

type loader struct {
	target     Target
	options    Options
	count      int
	appendPair func(n int, key, value []byte) ([]byte, []byte)
	next       atomic.Int64
	retries    atomic.Int64

	mu      sync.Mutex
	written Sizes
	shown   time.Time // of the latest progress report
}

func (l *loader) work(ctx context.Context) error {
	var key, value []byte
	for ctx.Err() == nil {
		n := l.next.Add(1) - 1
		if n >= int64(l.count) {
			return nil
		}
		key, value = l.appendPair(int(n), key[:0], value[:0])
		if err := l.put(ctx, key, value); err != nil {
			return err
		}
		l.wrote(value)
	}
	return ctx.Err()
}

// wrote counts an acknowledged record, and reports the progress when that is due.
func (l *loader) wrote(value []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.written.add(len(value))
	if show := l.options.Observe.Loading; show != nil && time.Since(l.shown) >= reportInterval {
		l.shown = time.Now()
		show(l.written.Count)
	}
}

// put writes a record, with retries. A duplicate write is harmless, because there are no other
// writers during the load phase.
func (l *loader) put(ctx context.Context, key, value []byte) error {
	attempts := int64(0)
	err := retry(ctx, l.options, func(ctx context.Context) error {
		attempts++
		return l.target.Put(ctx, key, value)
	})
	l.retries.Add(attempts - 1)
	if err == nil || ctx.Err() != nil {
		return err
	}
	e := kv.AsError(err)
	return e.WithMessage("loading %s failed: %s", key, e.Quote())
}

// retry attempts an idempotent operation up to loadAttemptsMax times, until it succeeds or fails
// permanently.
func retry(ctx context.Context, o Options, operation func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		opCtx, cancel := context.WithTimeout(ctx, o.OpTimeout)
		err := operation(opCtx)
		cancel()
		if k := kv.KindOf(err); err == nil || ctx.Err() != nil || attempt == loadAttemptsMax ||
			k == kv.Denied || k == kv.Exists {
			return err
		}
		pause(ctx, time.Duration(attempt)*loadRetryPause)
	}
}
