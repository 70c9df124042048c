package host

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/kv"
)

// checkEvery is the interval between a node's checks of its own health.
const checkEvery = time.Second

// checks runs the node's health checks.
type checks struct {
	feeds *feedStalls // its problems are listed last

	mu  sync.Mutex
	all []func() []kv.Problem
}

// AddCheck registers a health check that is called every second and must not block. The problems
// that it returns appear in the cluster's status until it stops returning them.
func (h *Host) AddCheck(check func() []kv.Problem) { h.checks.add(check) }

func (c *checks) add(check func() []kv.Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, check)
}

// watch runs the health checks until ctx is done. The node forwards the results to the
// core's leader.
func (c *checks) watch(ctx context.Context, r *running) {
	for had := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-cadence.Next(checkEvery):
		}
		found := adviceLast(slices.Concat(r.use.Load().problems(), r.lastBacklogs().Problems, c.problems()))
		detours := slices.DeleteFunc(r.peers.Status(), func(p kv.PeerStatus) bool { return p.Reached && p.Via == 0 })
		has := len(found)+len(detours) > 0
		if had || has {
			r.loops[0].do(func(n *node.Node, now kv.Instant) {
				n.Problems(now, found)
				n.Detours(detours)
			})
		}
		had = has
	}
}

func (c *checks) problems() (found []kv.Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, check := range c.all {
		found = append(found, check()...)
	}
	return append(found, c.feeds.stalled(stopwatch())...)
}

// adviceLast reorders problems, because a node reports only the first few.
func adviceLast(found []kv.Problem) []kv.Problem {
	var urgent, advice []kv.Problem
	for _, p := range found {
		if p.Sort == kv.SortAdvice {
			advice = append(advice, p)
		} else {
			urgent = append(urgent, p)
		}
	}
	return append(urgent, advice...)
}
