package expiry

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/kv"
)

type metrics struct{ late prometheus.Histogram }

func newMetrics() *metrics {
	return &metrics{late: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "kvd_expired_late_seconds", Help: "Delay between the expiration of a key and its deletion by this node. The count is the number of deleted keys.",
		Buckets: prometheus.ExponentialBuckets(0.125, 2, 14),
	})}
}

func (m *metrics) removed(entries []kv.Expiry, now kv.Timestamp) {
	for i := range entries {
		m.late.Observe(float64(now.UnixMillis()-entries[i].End().UnixMillis()) / 1000)
	}
}

// Metrics returns the sweeper's Prometheus metrics.
func (s *Sweeper) Metrics() prometheus.Collector { return s.metrics.late }
