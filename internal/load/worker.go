package load

import (
	"context"
	"errors"
	"time"
)

// worker runs the operations of its job sequentially.
type worker struct {
	run      *run
	job      job
	recorder *recorder
	every    time.Duration // the least time between the starts of two operations in a closed loop
}

// errorPause keeps a closed loop from spinning while operations fail immediately. It is not
// included in any latency.
const errorPause = 5 * time.Millisecond

// errEnough signals that a job has no more operations.
var errEnough = errors.New("bench: no more operations")

// closedLoop runs until the end of the measured part.
func (w *worker) closedLoop(ctx context.Context) {
	for ctx.Err() == nil {
		now := time.Now()
		if !now.Before(w.run.window.end) || w.ends(now) {
			return
		}
		switch err := w.operate(ctx, now, now); {
		case errors.Is(err, errEnough):
			return
		case err != nil:
			pause(ctx, errorPause)
		case w.every > 0:
			pause(ctx, time.Until(now.Add(w.every)))
		}
	}
}

// openLoop runs scheduled operations until the schedule ends or its cutoff passes.
func (w *worker) openLoop(ctx context.Context) {
	for ctx.Err() == nil && time.Now().Before(w.run.schedule.cutoff) {
		intended, ok := w.run.schedule.take(time.Now())
		if !ok {
			return
		}
		if wait := time.Until(intended); wait > 0 {
			pause(ctx, wait)
			w.run.schedule.waited(time.Since(intended), w.run.window.covers(intended))
		}
		if ctx.Err() != nil || errors.Is(w.operate(ctx, intended, time.Now()), errEnough) {
			return
		}
	}
}

// ends reports whether the run has reached its operation limit.
func (w *worker) ends(intended time.Time) bool {
	if w == w.run.beside {
		return w.run.enough.Load()
	}
	if w.run.admits(intended) {
		return false
	}
	w.run.enough.Store(true)
	return true
}

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// operate runs and records the next operation. An operation that fails because the run was canceled
// is not the store's fault, and is not recorded.
func (w *worker) operate(ctx context.Context, intended, sent time.Time) error {
	s := sample{intended: intended, sent: sent}
	opCtx, cancel := context.WithTimeout(ctx, w.run.options.OpTimeout)
	w.job.operate(opCtx, &s)
	cancel()
	s.done = time.Now()
	if errors.Is(s.err, errEnough) {
		w.run.enough.Store(true)
		return s.err
	}
	if s.err != nil {
		if ctx.Err() != nil {
			return s.err
		}
		s.errKind = ErrorKind(w.run.target, s.err)
	}
	if !s.skip {
		w.recorder.record(&s)
	}
	return s.err
}
