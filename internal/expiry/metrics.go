package expiry

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/kv"
)

type metrics struct{ late prometheus.Histogram }

func newMetrics() *metrics {
	return &metrics{late: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "kvd_expired_late_seconds", Help: "Delay between the expiration of a key and its deletion by this node. The count is the number of deleted keys. Keys of leases count without a delay.",
		Buckets: prometheus.ExponentialBuckets(0.125, 2, 14),
	})}
}

func (m *metrics) removed(entries []kv.Expiry, now kv.Timestamp) {
	for i := range entries {
		var lateMillis int64
		if e := &entries[i]; e.Lease == 0 { // the end of a lease is not recorded
			lateMillis = max(now.UnixMillis()-e.End().UnixMillis(), 0)
		}
		m.late.Observe(float64(lateMillis) / 1000)
	}
}

// Metrics returns the sweeper's Prometheus metrics.
func (s *Sweeper) Metrics() prometheus.Collector {
	backlog := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kvd_expiry_backlog_seconds", Help: "Time since the oldest expiration that this node may have yet to carry out.",
	}, func() float64 { return s.backlog().Seconds() })
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		s.metrics.late.Collect(out)
		backlog.Collect(out)
	})
}

func (s *Sweeper) backlog() (longest time.Duration) {
	now := s.options.Router.Present()
	for i := range s.shards {
		if swept := kv.Timestamp(s.shards[i].swept.Load()); swept != 0 {
			longest = max(longest, time.Duration(now.UnixMillis()-swept.UnixMillis())*time.Millisecond)
		}
	}
	return longest
}

// backlogHealthy allows for a failover, and for a large number of keys that expire together.
const backlogHealthy = 2 * time.Minute

// Problems is the sweeper's health check.
func (s *Sweeper) Problems() []kv.Problem {
	if late := s.backlog(); late > backlogHealthy {
		return []kv.Problem{{Sort: kv.ProblemBacklogs, Text: fmt.Sprintf(
			"it deletes expired keys up to %v late; check that their partitions are available, and look for the cause in its log", late.Round(time.Minute))}}
	}
	return nil
}
