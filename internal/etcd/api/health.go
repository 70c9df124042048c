package api

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/kv"
)

// isHealthMethod reports whether a method belongs to gRPC's health service, which reveals nothing
// and is open to every caller.
func isHealthMethod(name string) bool {
	return strings.HasPrefix(name, "/grpc.health.v1.Health/")
}

// healthReport is the response body of /health.
type healthReport struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

func (s *Server) serveHealth(w http.ResponseWriter, r *http.Request) {
	if reason := s.unhealthy(r); reason != "" {
		writeJSON(w, http.StatusServiceUnavailable, healthReport{"false", reason})
		return
	}
	writeJSON(w, http.StatusOK, healthReport{Health: "true"})
}

// unhealthy returns etcd's reason for failing a request for /health, or "" if there is none.
func (s *Server) unhealthy(r *http.Request) string {
	query := r.URL.Query()
	if s.options.AlarmsFailHealth {
		for _, a := range s.alarms(r.Context()) {
			if !slices.Contains(query["exclude"], a.Alarm.String()) {
				return "ALARM " + a.Alarm.String()
			}
		}
	}
	local := query.Get("serializable") == "true"
	if !local && s.leader.lost.signal().Err() != nil {
		return "RAFT NO LEADER"
	}
	if err := s.tryRead(r.Context(), local); err != nil {
		return "RANGE ERROR:" + err.Message
	}
	return ""
}

// tryRead reads a key as a health check. If local is set, it reads this node's replica. Otherwise
// the read is linearizable, and needs a quorum and a node that has joined and caught up.
func (s *Server) tryRead(ctx context.Context, local bool) *kv.Error {
	const timeout = 5 * time.Second // a probe needs a definite result
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	q := &kv.RevisionedRequest{Range: &kv.Range{}, Local: local}
	s.space.fillRange(q.Range, &pb.RangeRequest{Key: []byte(healthKey), KeysOnly: true})
	if local {
		_, err := s.replicaFirst(ctx, q)
		return err
	}
	if !s.options.awaitJoined(ctx) {
		return errJoining
	}
	lag, err := s.options.lag(ctx)
	if err != nil {
		return err
	}
	if lag != "" {
		return kv.Errorf(kv.Unavailable, "%s", lag)
	}
	_, err = s.options.Store.Ask(ctx, q)
	return err
}

// healthCheck is one of etcd's named checks.
type healthCheck struct {
	name string
	run  func(context.Context) *kv.Error
}

// healthChecks is the handler of a probe that runs several checks.
type healthChecks []healthCheck

// healthChecks returns the checks of each probe, by path.
func (s *Server) healthChecks() map[string]healthChecks {
	serializable := healthCheck{"serializable_read", func(ctx context.Context) *kv.Error {
		return s.tryRead(ctx, true)
	}}
	linearizable := healthCheck{"linearizable_read", func(ctx context.Context) *kv.Error {
		return s.tryRead(ctx, false)
	}}
	// kvd has no CORRUPT alarm, because it stops and replaces a damaged replica. Until then, reads
	// that reach the damage fail.
	corruption := healthCheck{"data_corruption", func(ctx context.Context) *kv.Error {
		if err := s.tryRead(ctx, true); err != nil && err.Kind == kv.Corruption {
			return err
		}
		return nil
	}}
	voter := healthCheck{"non_learner", func(ctx context.Context) *kv.Error {
		if s.isLearner(ctx) {
			return kv.Errorf(kv.Unavailable, "this member is a learner: promote it")
		}
		return nil
	}}
	return map[string]healthChecks{"/livez": {serializable}, "/readyz": {corruption, serializable, linearizable, voter}}
}

// ServeHTTP runs the checks that the parameter exclude does not name. The response has one line per
// check if any check failed or the request has the parameter verbose.
func (all healthChecks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var report strings.Builder
	code, query := http.StatusOK, r.URL.Query()
	for _, c := range all {
		if slices.Contains(query["exclude"], c.name) {
			continue
		}
		if err := c.run(r.Context()); err != nil {
			report.WriteString("[-]" + c.name + " failed: " + err.Message + "\n")
			code = http.StatusServiceUnavailable
		} else {
			report.WriteString("[+]" + c.name + " ok\n")
		}
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	if code != http.StatusOK || query.Has("verbose") {
		_, _ = io.WriteString(w, report.String())
	}
	if code == http.StatusOK {
		_, _ = io.WriteString(w, "ok\n")
	}
}
