package host

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// This file defines the metrics that are updated by each operation. Metrics that can be read on
// demand are gathered at scrape time by collector.

type diskMetrics struct {
	syncSeconds  prometheus.Histogram
	batchAppends prometheus.Histogram
	writes       prometheus.Counter
}

func (m *diskMetrics) wrote(appends int, sync bool, took time.Duration) {
	m.writes.Inc()
	m.batchAppends.Observe(float64(appends))
	if sync {
		m.syncSeconds.Observe(took.Seconds())
	}
}

type applyMetrics struct {
	batches prometheus.Counter
	applies prometheus.Counter
	seconds prometheus.Counter
	batch   prometheus.Histogram
}

func (m *applyMetrics) ran(applies int, took time.Duration) {
	m.batches.Inc()
	m.applies.Add(float64(applies))
	m.seconds.Add(took.Seconds())
	m.batch.Observe(took.Seconds())
}

type snapshotMetrics struct {
	count *prometheus.CounterVec // by direction
	bytes *prometheus.CounterVec
}

func (m *snapshotMetrics) moved(direction string, bytes int) {
	m.bytes.WithLabelValues(direction).Add(float64(bytes))
}

func (m *snapshotMetrics) done(direction string) { m.count.WithLabelValues(direction).Inc() }

type metrics struct {
	registry  *prometheus.Registry
	disk      diskMetrics
	apply     applyMetrics
	snapshots snapshotMetrics
	requests  requestMetrics
	refused   *prometheus.CounterVec   // connections, by port, kind and reason
	roundTrip *prometheus.HistogramVec // by peer; collector.peers exports it

	connections connections
}

// Metrics returns the metrics that a node serves on its admin port.
func (h *Host) Metrics() prometheus.Gatherer { return h.metrics.registry }

func (m *metrics) observeRoundTrip(peer kv.NodeID, d time.Duration) {
	m.roundTrip.WithLabelValues(peerLabel(peer)).Observe(d.Seconds())
}

func newMetrics() *metrics {
	m := &metrics{registry: prometheus.NewRegistry(), refused: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "kvd_connections_refused_total", Help: "Connections refused or closed, by port, kind and reason.",
	}, []string{"port", "kind", "reason"})}
	m.connections.ports = map[string]*mux.Listener{}
	m.roundTrip = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "kvd_peer_round_trip_seconds",
		Help:    "Smoothed round-trip time of the TCP connection to the peer, sampled every second on Linux.",
		Buckets: prometheus.ExponentialBuckets(100e-6, 2, 16),
	}, []string{"peer"})
	m.registry.MustRegister(m.refused, &m.connections)
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		m.registry.MustRegister(c)
		return c
	}
	histogram := func(name, help string, buckets []float64) prometheus.Histogram {
		h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
		m.registry.MustRegister(h)
		return h
	}
	vector := func(name, help, label string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
		m.registry.MustRegister(v)
		return v
	}
	m.disk = diskMetrics{
		syncSeconds: histogram("kvd_log_sync_seconds", "Duration of a log write, including its sync.",
			prometheus.ExponentialBuckets(50e-6, 2, 16)),
		batchAppends: histogram("kvd_log_batch_appends", "Raft group appends per log batch.",
			prometheus.ExponentialBuckets(1, 2, 14)),
		writes: counter("kvd_log_batches_total", "Batches written to the log."),
	}
	m.apply = applyMetrics{
		batches: counter("kvd_apply_batches_total", "Batches applied to the storage engine."),
		applies: counter("kvd_apply_total", "Runs of committed entries applied to the storage engine."),
		seconds: counter("kvd_apply_seconds_total", "Time spent applying committed entries to the storage engine."),
		batch: histogram("kvd_apply_batch_seconds", "Duration of applying one batch to the storage engine.",
			prometheus.ExponentialBuckets(50e-6, 2, 18)),
	}
	m.snapshots = snapshotMetrics{
		count: vector("kvd_snapshots_total", "Completed replica snapshot transfers, by direction.", "direction"),
		bytes: vector("kvd_snapshot_bytes_total",
			"Bytes of replica snapshots transferred, including transfers in progress, by direction.", "direction"),
	}
	m.snapshots.moved("sent", 0) // rate() needs a sample from before the first increase
	m.snapshots.moved("received", 0)
	m.requests.register(m.registry)
	m.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}
