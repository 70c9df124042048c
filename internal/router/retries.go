package router

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// reportRetryEvery limits the log rate of a task that fails several times a second.
const reportRetryEvery = time.Minute

// ReportRetry logs a permanent error of a background task, at most once a minute per task. Such
// tasks have no caller to return an error to, so they retry all errors. task is a constant such as
// "renewing leases". err may be nil.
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
		r.log.Warn("background task failed and will keep failing until the cause is fixed",
			"task", task, "error", err)
	}
}

// permanent reports whether errors of kind k persist until an operator intervenes.
func permanent(k kv.Kind) bool {
	switch k {
	case kv.Invalid, kv.Limit, kv.Denied, kv.DiskFull, kv.TooNew, kv.Corruption, kv.Internal:
		return true
	}
	return false
}
