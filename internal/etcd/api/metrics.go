package api

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// calls counts client calls, under the metric names that etcd's dashboards use.
type calls struct {
	started, handled *prometheus.CounterVec
	seconds          *prometheus.HistogramVec
	failedProposals  prometheus.Counter
	methods          map[string]*method // by full method name; read-only once serving starts
}

// method caches the counters that a successful call of one method increments.
type method struct {
	labels      []string
	started, ok prometheus.Counter
	seconds     func() prometheus.Observer // creates its many series on first use; nil if calls may wait
}

func newCalls() *calls {
	labels := []string{"grpc_type", "grpc_service", "grpc_method"}
	return &calls{
		started: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "grpc_server_started_total",
			Help: "Number of calls and streams started by clients.",
		}, labels),
		handled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "grpc_server_handled_total",
			Help: "Number of calls and streams completed, by status code.",
		}, append(labels, "grpc_code")),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "grpc_server_handling_seconds",
			Help: "Duration of unary calls, other than those that wait for a lock or an election.",
		}, labels),
		failedProposals: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_proposals_failed_total",
			Help: "Number of writes through this node that no leader confirmed in time.",
		}),
		methods: map[string]*method{},
	}
}

// failureCodes are the codes on which etcd's alerts fire. Their series exist from the start, because
// rate() misses the first increase of a new series.
var failureCodes = []codes.Code{
	codes.Unknown, codes.FailedPrecondition, codes.ResourceExhausted, codes.Internal, codes.Unavailable, codes.DataLoss,
	codes.DeadlineExceeded,
}

// register creates the counters for all methods of a server.
func (c *calls) register(g *grpc.Server) {
	for service, info := range g.GetServiceInfo() {
		for _, m := range info.Methods {
			kind := "unary"
			if m.IsServerStream {
				kind = "server_stream"
			}
			if m.IsClientStream {
				kind = "bidi_stream"
			}
			name, labels := "/"+service+"/"+m.Name, []string{kind, service, m.Name}
			c.methods[name] = &method{
				labels:  labels,
				started: c.started.WithLabelValues(labels...),
				ok:      c.handled.WithLabelValues(append(labels, codes.OK.String())...),
			}
			for _, code := range failureCodes {
				c.handled.WithLabelValues(append(labels[:3:3], code.String())...)
			}
			if kind == "unary" && !waitingMethods[name] {
				c.methods[name].seconds = sync.OnceValue(func() prometheus.Observer {
					return c.seconds.WithLabelValues(labels...)
				})
			}
		}
	}
}

// count runs a call and counts it.
func (c *calls) count(name string, run func() error) error {
	m := c.methods[name]
	m.started.Inc()
	began := time.Now()
	err := run()
	if m.seconds != nil {
		m.seconds().Observe(time.Since(began).Seconds())
	}
	if err == nil {
		m.ok.Inc()
	} else {
		c.handled.WithLabelValues(append(m.labels[:3:3], grpcstatus.Code(err).String())...).Inc()
	}
	return err
}

// countProposal counts a request to the store if it is a write that failed for lack of a working
// leader.
func (c *calls) countProposal(q *kv.RevisionedRequest, err *kv.Error) {
	if err == nil || err.Kind != kv.Unavailable && err.Kind != kv.Timeout && err.Kind != kv.Ambiguous {
		return
	}
	if r := (&kv.Request{Revisioned: q}); r.Writes() && !r.IsReadOnlyTransaction() {
		c.failedProposals.Inc()
	}
}

func (s *Server) metrics() http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(s.calls.started, s.calls.handled, s.calls.seconds, s.calls.failedProposals, collector{s},
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), collectors.NewGoCollector())
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{})
}

// collector queries the keyspace's state on each scrape. It exports only the etcd metrics for which
// kvd has an equivalent.
type collector struct{ server *Server }

// Describe implements prometheus.Collector. It sends no descriptors, because Collect exports fewer
// metrics when the keyspace's state is unavailable.
func (c collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	emit := func(kind prometheus.ValueType, name, help string, value float64) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("etcd_"+name, help, nil, nil), kind, value)
	}
	gauge := func(name, help string, value float64) { emit(prometheus.GaugeValue, name, help, value) }
	total := func(name, help string, value float64) { emit(prometheus.CounterValue, name, help, value) }
	total("server_leader_changes_seen_total", "Highest Raft term of the keyspace that this node has seen.",
		float64(c.server.newest.term.Load()))
	label := func(name, help, label, value string) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("etcd_"+name, help, []string{label}, nil),
			prometheus.GaugeValue, 1, value)
	}
	label("server_version", "Version of etcd's API that this node serves.", "server_version", Version)
	label("cluster_version", "Version of etcd's API that the cluster serves.",
		"cluster_version", clusterVersion[:strings.LastIndexByte(clusterVersion, '.')])
	label("server_id", "Member ID of this node, in hexadecimal.",
		"server_id", strconv.FormatUint(uint64(c.server.options.Member), 16))
	received, sent := c.server.traffic()
	total("network_client_grpc_received_bytes_total", "Bytes received from clients, over gRPC and the JSON gateway.",
		float64(received))
	total("network_client_grpc_sent_bytes_total", "Bytes sent to clients, over gRPC and the JSON gateway.",
		float64(sent))
	freeBytes := collectNode(c.server.options.Metrics, out)
	streams, watchers, slow := c.server.hub.counts()
	gauge("debugging_mvcc_watch_stream_total", "Number of open watch streams.", float64(streams))
	gauge("debugging_mvcc_watcher_total", "Watchers.", float64(watchers))
	gauge("debugging_mvcc_slow_watcher_total", "Number of watchers that are catching up.", float64(slow))
	const timeout = 2 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	gauge("server_is_learner", "1 if this member is a learner.", float64(number(c.server.isLearner(ctx))))
	a, s, own, err := c.server.ownState(ctx, 0)
	if err != nil {
		gauge("server_has_leader", "1 if the keyspace has a leader.", 0)
		gauge("server_is_leader", "1 if this node leads the keyspace.", 0)
		return
	}
	gauge("server_has_leader", "1 if the keyspace has a leader.", float64(number(s.Leader != 0)))
	gauge("server_is_leader", "1 if this node leads the keyspace.",
		float64(number(s.Leader == c.server.options.Member)))
	total("server_proposals_committed_total", "Index of the newest log entry that this member knows to be committed.",
		float64(own.commit))
	total("server_proposals_applied_total", "Index of the newest log entry that this member has applied.",
		float64(own.applied))
	sizes := &pb.StatusResponse{DbSize: int64(s.Bytes), DbSizeInUse: int64(s.Live)}
	c.server.addUsage(ctx, sizes)
	gauge("mvcc_db_total_size_in_bytes",
		"Estimated size of the keyspace, including space that defragmentation would free.", float64(sizes.DbSize))
	gauge("mvcc_db_total_size_in_use_in_bytes", "Estimated size of the keys and values of all versions.",
		float64(sizes.DbSizeInUse))
	if quota := float64(sizes.DbSizeQuota); quota > 0 || freeBytes >= 0 {
		gauge("server_quota_backend_bytes",
			"Quota of the keyspace or, without one, its size plus the free space of the disk.",
			cmp.Or(quota, float64(sizes.DbSize)+freeBytes))
	}
	gauge("debugging_mvcc_keys_total", "Estimated number of keys.", float64(s.Keys))
	gauge("debugging_mvcc_current_revision", "Current revision of the keyspace.", float64(a.Revisioned.Revision))
	gauge("debugging_mvcc_compact_revision", "Revision up to which the keyspace is compacted.",
		float64(a.Revisioned.Compacted))
}

// traffic returns the bytes that were received from and sent to clients on all ports.
func (s *Server) traffic() (received, sent uint64) {
	for _, l := range s.listeners() {
		if m, ok := l.(*mux.Listener); ok {
			in, out := m.Traffic()
			received, sent = received+in, sent+out
		}
	}
	return received, sent
}
