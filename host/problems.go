package host

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// checkEvery is the interval between a node's checks of its own health.
const checkEvery = time.Second

// checks holds the health checks added with AddCheck.
type checks struct {
	mu  sync.Mutex
	all []func() []kv.Problem
}

// AddCheck registers a health check that is called every second and must not block. The problems
// that it returns appear in the cluster's status until it stops returning them.
func (h *Host) AddCheck(check func() []kv.Problem) {
	h.checks.mu.Lock()
	defer h.checks.mu.Unlock()
	h.checks.all = append(h.checks.all, check)
}

// watchProblems runs the health checks until ctx is done. The node forwards the results to the
// core's leader.
func (h *Host) watchProblems(ctx context.Context, r *running) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for had := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		found := append(r.use.Load().problems(), h.problems()...)
		if had || len(found) > 0 {
			r.loops[0].do(func(n *node.Node, now kv.Instant) { n.Problems(now, found) })
		}
		had = len(found) > 0
	}
}

func (h *Host) problems() []kv.Problem {
	found := h.expiredCerts()
	h.checks.mu.Lock()
	defer h.checks.mu.Unlock()
	for _, check := range h.checks.all {
		found = append(found, check()...)
	}
	return append(found, h.metrics.requests.feeds.stalled(stopwatch())...)
}

// expiredCerts returns a problem for each expired certificate. The report can still reach the
// core's leader, because established connections outlive the certificate.
func (h *Host) expiredCerts() (found []kv.Problem) {
	if !h.HasCerts() {
		return nil
	}
	check := func(name string, end time.Time) {
		if time.Now().After(end) {
			found = append(found, kv.Problem{Sort: kv.ProblemCertificates, Text: fmt.Sprintf(
				"its %s certificate expired at %s, so new connections fail; %s", name, end.UTC().Format(time.RFC3339), h.options.Network.Certs.Renewal(name))})
		}
	}
	own, ca := h.options.Network.Certs.Expires()
	check("node", own)
	check("ca", ca)
	return found
}
