package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// This file checks the routes of scenarios that have them (docs/design/routes.md).

// tunnel identifies a route through a relay.
type tunnel struct{ from, via, to kv.NodeID }

const (
	// A node tries one relay for one peer at most tunnelsAtOnce times, plus once per tunnelEvery. That
	// allows for the growth of the delay after a failed relay, and of the probation of a direct link.
	tunnelsAtOnce = 16
	tunnelEvery   = 10 * s
	// queriesPerSecond limits a node's queries while only stopped nodes are silent. It is a quarter
	// above eight relays in every fifth tick.
	queriesPerSecond = 20
	// directMax is how long a route may stay relayed after the faults end. It exceeds the longest
	// probation.
	directMax = 330 * s
)

// routeChanged counts a change of a route, and checks new tunnels while faults last.
func (w *World) routeChanged(from, to, via kv.NodeID) {
	if via == route.Direct {
		w.hist.counts["routes direct again"]++
	} else {
		w.hist.counts["routes relayed"]++
	}
	x := w.lasting
	if x == nil || x.damage == nil || x.damage.over {
		return
	}
	if x.isHealthy(from) && x.isHealthy(to) {
		x.changed("the route from node %d to node %d", from, to)
	}
	if via == route.Direct {
		return
	}
	lasted, t := w.now-x.began, tunnel{from, via, to}
	if x.damage.stopped(to) && lasted > 2*ns(w.params().SupportDuration) {
		x.violate("no tunnels to stopped nodes", "node %d tries to reach node %d through node %d", from, to, via)
	}
	x.tunnels[t]++
	if x.tunnels[t] > tunnelsAtOnce+lasted/tunnelEvery {
		x.violate("tunnels back off", "node %d has tried %d times to reach node %d through node %d", from, x.tunnels[t], to, via)
	}
}

// watchQueries checks the rate of each node's queries, if no fault of a link makes routes come and go.
func (x *lasting) watchQueries() {
	const period = 5 * s
	w := x.w
	if x.damage.has(linkCut, linkWalled, linkLossy, linkFlaps) {
		return
	}
	for _, m := range w.machines {
		m.queries = 0
	}
	w.after(period, func() {
		if x.damage.over {
			return
		}
		for _, m := range w.machines {
			if m.queries > queriesPerSecond*period/s {
				x.violate("few queries for stopped nodes", "node %d has sent %d queries in %d s",
					m.id, m.queries, period/s)
			}
		}
		x.watchQueries()
	})
}

// judgeLinks reports whether all healthy nodes have had links to each other at one time. Leaders that
// move away from a missing link (L118) would otherwise hide a route that is never found.
func (x *lasting) judgeLinks() bool {
	if x.linked {
		return true
	}
	w := x.w
	for _, a := range x.damage.healthy {
		for _, b := range without(x.damage.healthy, a) {
			if p := w.machine(a).alive(); p != nil && p.links.peers[b-1].link.open {
				continue
			}
			if w.now > x.began+steadyMax {
				x.violate("healthy nodes are linked", "node %d has no link to node %d", a, b)
			}
			return false
		}
	}
	x.linked = true
	return true
}

// checkSoleRelay checks that the status names the only relay of a link, and does not claim to survive its
// loss. A status without tolerances is from a new leader that has not heard from all nodes yet.
func (w *World) checkSoleRelay(relay kv.NodeID) {
	p, _ := w.leader(kv.SystemPartition)
	if p == nil {
		return
	}
	name := fmt.Sprint("node ", relay)
	p.admin(&kv.AdminRequest{Status: &kv.StatusQuery{}}, func(a answer) {
		if a.err != nil || len(a.admin.Status.Tolerances()) == 0 {
			return
		}
		w.hist.counts["statuses checked"]++
		status := a.admin.Status
		_, fatal := status.Survival()
		named := slices.ContainsFunc(status.Advice, func(x string) bool {
			return strings.HasPrefix(x, name+" is the only relay")
		})
		tolerant := slices.ContainsFunc(status.Tolerances(), func(t kv.Tolerance) bool { return t.Failures > 0 })
		if !named || tolerant || !slices.Contains(fatal, name) {
			w.violate("the only relay is needed", "",
				"%s is the only relay, but node %d reports the fatal losses %q, the tolerances %+v and the advice %q",
				name, p.m.id, fatal, status.Tolerances(), status.Advice)
		}
	})
}

// direct waits until every link between running nodes is open and direct.
func (w *World) direct() {
	if !w.cfg.Routes {
		return
	}
	for end := w.now + directMax; w.phase.broken == nil; w.run(w.now + 500*ms) {
		what := w.indirect()
		if what == "" {
			return
		}
		if w.now > end {
			w.violate("routes become direct", "", "%d s after the end of all faults %s", directMax/s, what)
		}
	}
}

// indirect describes a link that is relayed or down, or returns "".
func (w *World) indirect() string {
	for _, m := range w.machines {
		for _, o := range w.machines {
			if m == o || m.alive() == nil || o.alive() == nil {
				continue
			}
			switch c := m.process.links.peers[o.id-1].link; {
			case c.via != route.Direct:
				return fmt.Sprintf("node %d reaches node %d through node %d", m.id, o.id, c.via)
			case !c.open:
				return fmt.Sprintf("node %d has no link to node %d", m.id, o.id)
			}
		}
	}
	return ""
}
