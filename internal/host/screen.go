package host

import (
	"math"

	"github.com/kvd-db/kvd/kv"
)

// Screen refuses the requests that depend on keys which may have expired (rule T15). Its methods run on any
// goroutine, and must not block.
type Screen interface {
	// Admit returns an error if q must not be executed. newest returns a version that a key has reached, or 0.
	Admit(q *kv.Request, newest func(kv.Key) kv.Timestamp) *kv.Error
	// Screen returns the error that must replace the result of q, or nil.
	Screen(q *kv.Request, resp *kv.Response, err *kv.Error) *kv.Error
}

// SetScreen makes the node pass each request and each result to the Screen that current returns at that
// time, unless that is nil. Call SetScreen before Start.
func (h *Host) SetScreen(current func() Screen) { h.metrics.requests.screen = current }

func (m *requestMetrics) currentScreen() Screen {
	if m.screen == nil {
		return nil
	}
	return m.screen()
}

// cachedVersion returns the newest version of a key in the version cache, or 0.
func (r *running) cachedVersion(key kv.Key) kv.Timestamp {
	if v, ok := r.engine.Newest().Beginning(key, math.MaxUint64); ok {
		return v.Timestamp
	}
	return 0
}
