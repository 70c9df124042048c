package host

import "github.com/kvd-db/kvd/internal/host/activity"

// Activity returns the recorders from which the console draws a node's charts and lists its
// watchers.
func (h *Host) Activity() (*activity.Trend, *activity.Watches) {
	return &h.metrics.requests.trend, &h.metrics.requests.watches
}

// diskBytes returns the size of the log and of the storage engine's files.
func diskBytes(r *running) int64 {
	return r.disk.log.Stats().FileBytes + int64(r.engine.Metrics().DiskBytes)
}
