package backup

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// WorkersDefault is how many ranges are worked on at once.
const WorkersDefault = 8

// Options are those of all operations. The zero value is fine.
type Options struct {
	Workers  int           // 0: WorkersDefault
	Timeout  time.Duration // of one request; 0: kv.RequestTimeoutDefault
	RetryFor time.Duration // how long a step is tried again while the cluster does not answer
	// Progress hears of every page, Note of what the user should know. They are called one at a time, and may be nil.
	Progress func(Progress)
	Note     func(string)
	// Revisions applies to a restore. It does not apply to kv.KeyspaceLeases: fencing tokens never repeat.
	Revisions Revisions

	fileBytes int64 // tests: in place of fileBytesDefault
}

// Progress is how far a phase has come.
type Progress struct {
	Phase       string // "saved", "checked", "restored" or "verified"
	Keys, Bytes int64
	Total       int64 // bytes, about; 0: not known
	Elapsed     time.Duration
}

// Summary is what was saved, checked or restored. Each change of a revisioned keyspace counts as a key.
type Summary struct {
	Timestamp        kv.Timestamp
	Keyspaces, Files int
	Keys, Bytes      int64
}

// run is what the workers of an operation share.
type run struct {
	Options
	mu       sync.Mutex
	progress Progress
	began    time.Time
}

func newRun(o Options) *run {
	o.Workers, o.Timeout = cmp.Or(o.Workers, WorkersDefault), cmp.Or(o.Timeout, kv.RequestTimeoutDefault)
	o.fileBytes = cmp.Or(o.fileBytes, fileBytesDefault)
	return &run{Options: o}
}

// phase begins one, while no worker runs.
func (r *run) phase(name string, total int64) {
	r.progress, r.began = Progress{Phase: name, Total: total}, time.Now()
}

func (r *run) advance(keys, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.progress.Keys += keys
	r.progress.Bytes += bytes
	r.progress.Elapsed = time.Since(r.began)
	if r.Progress != nil {
		r.Progress(r.progress)
	}
}

func (r *run) notef(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Note != nil {
		r.Note(fmt.Sprintf(format, args...))
	}
}

// parallel works on items, so many at once. The first error ends it.
func parallel[T any](ctx context.Context, workers int, items []T, work func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var all sync.WaitGroup
	for range min(workers, len(items)) {
		all.Go(func() {
			for i := next.Add(1); i <= int64(len(items)) && ctx.Err() == nil; i = next.Add(1) {
				if err := work(ctx, items[i-1]); err != nil {
					cancel(err)
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}
