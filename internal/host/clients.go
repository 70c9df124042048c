package host

import (
	"cmp"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/access/audit"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/kv"
)

// AuditLog configures the audit log, which docs/operate/sharing.md describes.
type AuditLog struct {
	Path     string // empty means no log
	BytesMax int64  // of the file and its rotated predecessors together
	Reads    bool   // record reads too
}

// AuditLogBytesDefault is the default of AuditLog.BytesMax.
const AuditLogBytesDefault = 1 << 30

// auditLogBytesMin gives each file room for several writes.
const auditLogBytesMin = 8 << 20

// Meter returns the meter that counts, limits and audits the clients of this node.
func (h *Host) Meter() *usage.Meter { return h.meter }

// startMeter opens the audit log, if there is one, and exports the metrics of clients.
func (h *Host) startMeter() error {
	h.AddMetrics(clientCollector{h.meter})
	o := h.options.AuditLog
	switch {
	case o.Path == "" && o.Reads:
		return kv.Errorf(kv.Invalid, "--audit-reads needs a file: add --audit-log")
	case o.Path == "":
		return nil
	case o.BytesMax != 0 && o.BytesMax < auditLogBytesMin:
		return kv.Errorf(kv.Invalid, "--audit-log-bytes is %d, but must be at least %s",
			o.BytesMax, kv.FormatBytes(auditLogBytesMin))
	}
	log, err := audit.Open(audit.Options{
		Path:     o.Path,
		BytesMax: cmp.Or(o.BytesMax, AuditLogBytesDefault),
		Keyspace: h.meter.Keyspace,
	})
	if err != nil {
		return err
	}
	h.meter.Audit = log
	h.meter.AuditReads = o.Reads
	h.AddCheck(auditCheck(log))
	h.AddCheck(auditSizeCheck(log))
	return nil
}

// auditCheck returns a health check that fails for a minute after the log has dropped a record.
func auditCheck(log *audit.Log) func() []kv.Problem {
	var dropped int64
	var until time.Time
	return func() []kv.Problem {
		if n := log.Dropped(); n > dropped {
			dropped, until = n, time.Now().Add(time.Minute)
		}
		if time.Now().After(until) {
			return nil
		}
		why := "its file is too slow, or callers are denied too often: kvcli clients shows the load"
		if err := log.Err(); err != nil {
			why = fmt.Sprintf(
				"%v: check that the directory of --audit-log exists and has room, or that its reader runs", err)
		}
		return []kv.Problem{{
			Sort: kv.ProblemBacklogs,
			Text: fmt.Sprintf("the audit log has dropped %d records; %s", dropped, why),
		}}
	}
}

// auditSizeCheck returns a health check that fails while the log is larger than its limit.
func auditSizeCheck(log *audit.Log) func() []kv.Problem {
	return func() []kv.Problem {
		err := log.Overgrown()
		if err == nil {
			return nil
		}
		return []kv.Problem{{Sort: kv.ProblemNodes, Text: fmt.Sprintf(
			"its audit log exceeds --audit-log-bytes, because it cannot rotate (%v); copy and truncate the file, or put it in a directory that the node may write", err)}}
	}
}

// auditLossLasts is how long the metrics report a loss. A counter alone would hide one that precedes
// the first scrape.
const auditLossLasts = time.Hour

// clientSeriesMax limits the series of each metric of clients.
const clientSeriesMax = 100

func clientDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"user", "address", "keyspace"}, nil)
}

var (
	clientRequestsDesc = clientDesc("kvd_client_requests_total",
		"Requests of the 100 busiest pairs of a client and a keyspace. A client has an address only if it has no user.")
	clientErrorsDesc  = clientDesc("kvd_client_errors_total", "Requests of a client that failed.")
	clientLimitedDesc = clientDesc("kvd_client_limited_total",
		"Requests and connections of a client that a limit delayed or refused.")
	clientReadDesc = clientDesc("kvd_client_read_bytes_total",
		"Bytes of the keys and values that a client received.")
	clientWrittenDesc = clientDesc("kvd_client_written_bytes_total",
		"Bytes of the keys and values that a client sent in writes.")
	clientConnectionsDesc = clientDesc("kvd_client_connections",
		"Open connections of a client. Only those of etcd ports have a keyspace.")
	auditRecordsDesc = prometheus.NewDesc("kvd_audit_records_total",
		"Records written to the audit log. It stays 0 without --audit-log.", nil, nil)
	auditDroppedDesc = prometheus.NewDesc("kvd_audit_dropped_total",
		"Records that the audit log could not write.", nil, nil)
	auditLossDesc = prometheus.NewDesc("kvd_audit_loss_recent",
		"1 if the audit log dropped a record or started after an unclean end within the last hour, otherwise 0.", nil, nil)
)

// clientCollector exports the counts of a meter.
type clientCollector struct{ meter *usage.Meter }

// Describe implements prometheus.Collector.
func (clientCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		clientRequestsDesc, clientErrorsDesc, clientLimitedDesc, clientReadDesc, clientWrittenDesc,
		clientConnectionsDesc, auditRecordsDesc, auditDroppedDesc,
		auditLossDesc,
	} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c clientCollector) Collect(out chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, n int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
	}
	all := kv.BusiestClients(&kv.NodeStatus{Clients: c.meter.Clients()})
	for _, u := range all[:min(len(all), clientSeriesMax)] {
		labels := []string{u.User, u.Address, u.Keyspace}
		counter(clientRequestsDesc, u.Requests, labels...)
		counter(clientErrorsDesc, u.Errors, labels...)
		counter(clientLimitedDesc, u.Limited, labels...)
		counter(clientReadDesc, u.ReadBytes, labels...)
		counter(clientWrittenDesc, u.WrittenBytes, labels...)
		out <- prometheus.MustNewConstMetric(clientConnectionsDesc, prometheus.GaugeValue,
			float64(u.Connections), labels...)
	}
	var written, dropped int64
	var lost float64
	if log := c.meter.Audit; log != nil {
		written, dropped = log.Written(), log.Dropped()
		if log.LostWithin(auditLossLasts) {
			lost = 1
		}
	}
	counter(auditRecordsDesc, written)
	counter(auditDroppedDesc, dropped)
	out <- prometheus.MustNewConstMetric(auditLossDesc, prometheus.GaugeValue, lost)
}
