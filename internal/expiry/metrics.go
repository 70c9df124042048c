package expiry

import (
	"fmt"
	"slices"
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

// Deleted counts expired keys that this node has deleted, given the delay of each.
func (s *Service) Deleted(delays []time.Duration) {
	for _, d := range delays {
		s.metrics.late.Observe(d.Seconds())
	}
}

// AddBacklog makes the service also report the backlog of the expiry index of cluster version 12.
func (s *Service) AddBacklog(index func() time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index = index
}

// Metrics returns the Prometheus metrics of the deletions.
func (s *Service) Metrics() prometheus.Collector {
	backlog := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kvd_expiry_backlog_seconds", Help: "Time since the oldest expiration that this node may have yet to carry out.",
	}, func() float64 { return s.backlog().Seconds() })
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		s.metrics.late.Collect(out)
		backlog.Collect(out)
	})
}

func (s *Service) backlog() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	longest := slices.Max(s.backlogs[:])
	if s.index != nil {
		longest = max(longest, s.index())
	}
	return longest
}

// backlogHealthy allows for a failover, and for a large number of keys that expire together.
const backlogHealthy = 2 * time.Minute

// Problems is the health check of the deletions.
func (s *Service) Problems() []kv.Problem {
	if late := s.backlog(); late > backlogHealthy {
		return []kv.Problem{{Sort: kv.ProblemBacklogs, Text: fmt.Sprintf(
			"it deletes expired keys up to %v late; check that their partitions are available, and look for the cause in its log", late.Round(time.Minute))}}
	}
	return nil
}
