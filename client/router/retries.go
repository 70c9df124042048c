package router

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// reportRetryEvery bounds the log of a task that fails in the same way several times a second.
const reportRetryEvery = time.Minute

// ReportRetry is for background tasks, which have no caller to return an error to and so retry all
// of them. It logs an error that will not pass by itself, at most once a minute for each task.
// task is a constant such as "renewing leases". err may be nil.
func (r *Router) ReportRetry(task string, err *kv.Error) {
	if err == nil || !permanent(err.Kind) {
		return
	}
	r.mu.Lock()
	last, ok := r.reported[task]
	due := !ok || time.Since(last) >= reportRetryEvery
	if due {
		r.reported[task] = time.Now()
	}
	r.mu.Unlock()
	if due {
		r.log.Warn("a background task fails, and will until the cause is removed", "task", task, "err", err)
	}
}

// permanent reports whether the same request fails again until somebody intervenes.
func permanent(k kv.Kind) bool {
	switch k {
	case kv.Invalid, kv.Limit, kv.Denied, kv.DiskFull, kv.TooNew, kv.Corruption, kv.Internal:
		return true
	}
	return false
}
