package api

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// nodeMetrics maps the node's counters and histograms to their equivalents in etcd. They cover all
// keyspaces of the node. peer is etcd's name for the label that identifies another member.
var nodeMetrics = map[string]struct{ name, peer string }{
	"kvd_log_sync_seconds":           {name: "etcd_disk_wal_fsync_duration_seconds"},
	"kvd_apply_batch_seconds":        {name: "etcd_disk_backend_commit_duration_seconds"},
	"kvd_peer_round_trip_seconds":    {"etcd_network_peer_round_trip_time_seconds", "To"},
	"kvd_peer_sent_bytes_total":      {"etcd_network_peer_sent_bytes_total", "To"},
	"kvd_peer_unsent_messages_total": {"etcd_network_peer_sent_failures_total", "To"},
	"kvd_peer_received_bytes_total":  {"etcd_network_peer_received_bytes_total", "From"},
}

// collectNode exports the node's metrics under etcd's names. It returns the free space of the data
// directory's disk, or -1 if that is unknown.
func collectNode(node prometheus.Gatherer, out chan<- prometheus.Metric) (freeBytes float64) {
	freeBytes = -1
	if node == nil {
		return freeBytes
	}
	families, _ := node.Gather() // after an error, it still returns the other metrics
	for _, f := range families {
		as, wanted := nodeMetrics[f.GetName()]
		for _, m := range f.Metric {
			switch {
			case wanted:
				out <- renamed(m, as.name, f.GetHelp(), as.peer)
			case f.GetName() == "kvd_disk_free_bytes" && m.Label[0].GetValue() == "data":
				freeBytes = m.Gauge.GetValue()
			}
		}
	}
	return freeBytes
}

// renamed copies a counter or a histogram. If peer is set, the metric's only label is a node ID.
func renamed(m *dto.Metric, name, help, peer string) prometheus.Metric {
	var labels prometheus.Labels
	if peer != "" {
		id, _ := strconv.ParseUint(m.Label[0].GetValue(), 10, 64)
		labels = prometheus.Labels{peer: strconv.FormatUint(id, 16)} // etcd prints IDs in hexadecimal
	}
	desc := prometheus.NewDesc(name, help, nil, labels)
	if m.Histogram == nil {
		return prometheus.MustNewConstMetric(desc, prometheus.CounterValue, m.Counter.GetValue())
	}
	buckets := map[float64]uint64{}
	for _, b := range m.Histogram.Bucket {
		buckets[b.GetUpperBound()] = b.GetCumulativeCount()
	}
	return prometheus.MustNewConstHistogram(desc, m.Histogram.GetSampleCount(), m.Histogram.GetSampleSum(), buckets)
}
