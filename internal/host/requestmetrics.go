package host

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/host/activity"
	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/kv"
)

var processStart = time.Now()

// stopwatch returns the time on the clock used for latencies. Unlike the lease clock, it needs no
// system call.
func stopwatch() kv.Instant { return kv.Instant(time.Since(processStart)) }

// steadyUnixNanos converts a stopwatch reading to a Unix time that never jumps.
func steadyUnixNanos(t kv.Instant) int64 { return processStart.UnixNano() + int64(t) }

// requestKind classifies requests for the latency metrics.
type requestKind uint8

const (
	kindGet requestKind = iota
	kindScan
	kindCommit      // commit in one partition
	kindTransaction // commit across several partitions
	kindOutcome
	kindRange // this and the next two kinds are for revisioned keyspaces
	kindRevise
	kindLease
	kindOther
	kindWatch // waits for changes, so its latency is not recorded
)

var requestKindNames = [kindWatch]string{
	"get", "scan", "commit", "transaction", "outcome", "range", "revise", "lease", "other",
}

func kindOf(q *kv.Request) requestKind {
	switch r := q.Revisioned; {
	case q.Read != nil:
		return kindGet
	case q.IsTimestampRequest():
	case q.IsWatch():
		return kindWatch
	case q.Scan != nil:
		return kindScan
	case q.Commit != nil && len(q.Commit.Parts) > 0:
		return kindTransaction
	case q.Commit != nil:
		return kindCommit
	case q.Outcome != nil:
		return kindOutcome
	case r == nil:
	case r.Range != nil:
		return kindRange
	case r.Transaction != nil:
		return kindRevise
	case r.Lease != nil:
		return kindLease
	}
	return kindOther
}

// requestMetrics delivers every response to its caller and records it in the metrics. The series
// are stored in arrays because there are few kinds.
type requestMetrics struct {
	byError   [kv.KindMax + 1]prometheus.Counter // index 0 counts successes
	seconds   [kindWatch]prometheus.Observer
	refused   prometheus.Counter
	overloads overloads
	slow      slowLog
	keys      heat.Sampler
	feeds     feedStalls
	lags      feedLags
	trend     activity.Trend
	watches   activity.Watches
}

func (m *requestMetrics) register(r prometheus.Registerer) {
	answers := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "kvd_requests_total",
		Help: "Completed requests, by error kind; ok means success.",
	}, []string{"kind"})
	m.byError[0] = answers.WithLabelValues("ok")
	for k := kv.Kind(1); k <= kv.KindMax; k++ {
		m.byError[k] = answers.WithLabelValues(k.String())
	}
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "kvd_request_duration_seconds", Help: "Time from a request's admission to its response, by request type.",
		Buckets: prometheus.ExponentialBuckets(50e-6, 2, 19),
	}, []string{"request"})
	for k, name := range requestKindNames {
		m.seconds[k] = seconds.WithLabelValues(name)
	}
	m.refused = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "kvd_requests_refused_total",
		Help: "Requests refused before they started, because the node was overloaded, starting or stopping.",
	})
	m.slow.count = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "kvd_slow_requests_total",
		Help: "Requests that took --slow-request or longer.",
	})
	r.MustRegister(answers, seconds, m.refused, m.slow.count)
}

// refuse responds to a request that was not admitted.
func (m *requestMetrics) refuse(s *kv.Submission, err *kv.Error) {
	endAdmission(s)
	m.countRefusal(err)
	s.Caller.Answer(nil, err)
}

func (m *requestMetrics) countRefusal(err *kv.Error) {
	m.overloads.note(err)
	m.refused.Inc()
	m.trend.Refused()
	m.byError[err.Kind].Inc()
}

func endAdmission(s *kv.Submission) {
	if s.Admission != nil && !s.CallerEndsAdmission {
		s.Admission.Done()
	}
}

// wasClosed reports whether a canceled request belongs to a watch that its client has ended. The node is
// not told the reason, but no client gives up on a watch request before its longest wait is over.
func wasClosed(s *kv.Submission) bool {
	return s.Request.IsWatch() && stopwatch() <= s.Arrived.Add(kv.FeedWaitMax)
}

// answer records and delivers the response to an admitted request. It strips the timing breakdown
// unless the request asked for a trace.
func (m *requestMetrics) answer(s *kv.Submission, resp *kv.Response, err *kv.Error) {
	endAdmission(s)
	if p, ok := s.Caller.(*portion); ok {
		p.Answer(resp, err)
		return
	}
	var failed kv.Kind
	var timing *kv.Timing
	if err != nil {
		failed, timing = min(err.Kind, kv.KindMax), err.Timing
		m.overloads.note(err)
	} else if resp != nil {
		timing = resp.Timing
	}
	if failed == kv.Timeout && wasClosed(s) {
		failed = kv.Canceled
	}
	m.byError[failed].Inc()
	if kind := kindOf(s.Request); kind != kindWatch {
		now := stopwatch()
		if failed != kv.NotLeader && failed != kv.WrongPartition {
			// Redirected requests are sampled at their new target.
			m.keys.Add(steadyUnixNanos(now), s.Request)
		}
		elapsed := time.Duration(now - s.Arrived)
		m.seconds[kind].Observe(elapsed.Seconds())
		if kind != kindOther || err != nil { // a request for a timestamp is neither a read nor a write
			m.trend.Answered(activity.Writes(s.Request, resp), err, elapsed)
		}
		if m.slow.takes(elapsed) {
			slow := slowRequest(s.Request, elapsed, timing, failed)
			slow.Client = s.Client
			m.slow.add(slow)
		}
	} else {
		m.feeds.answered(s, err, stopwatch)
		m.lags.served(s.Request, resp, stopwatch)
		m.watches.End(s.Request)
	}
	switch {
	case timing == nil || s.Request.Trace:
	case err != nil:
		bare := *err // the error may be shared by several requests
		bare.Timing = nil
		err = &bare
	default:
		resp.Timing = nil
	}
	s.Caller.Answer(resp, err)
}
