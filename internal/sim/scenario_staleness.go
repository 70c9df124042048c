package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file checks reads whose bound on staleness is a duration (rule T13).

func stalenessMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.ArrivalIsPresent, Scenarios: []string{"stale-regions"}, Seeds: 3},
		{Mutant: invariant.AgeUnreported, Scenarios: []string{"stale-regions"}, Seeds: 3},
		{Mutant: invariant.UnknownAgeTrusted, Scenarios: []string{"stale-regions"}, Seeds: 3},
	}
}

// staleRegions treats each node as a region with its own readers, and isolates one at a time.
func staleRegions() *Scenario {
	c := base("stale-regions", "clients with wrong clocks read with bounded staleness in regions that are cut off")
	c.Load.Clients = 4
	c.Load.Think = 100 * ms
	c.Load.Mix = []Share{{"register", 1}}
	c.Process.Crash = 15 * time.Second
	c.Links.Slow = 5 * time.Second
	c.LoopsMax = 2
	c.Duration = 30 * time.Second
	c.Script.Act = func(w *World) {
		for i := range 2 * len(w.machines) {
			r := &regionalReader{w: w, id: 4000 + i, home: w.machines[i/2].id}
			r.restart()
			r.next()
		}
		w.after(2*s, w.isolateRegions)
	}
	return c
}

// isolateRegions cuts off one node after another, for longer than most bounds.
func (w *World) isolateRegions() {
	d := min(w.between(4*s, 10*s), w.phase.endOf-w.now)
	if d <= 0 {
		return
	}
	x := w.machines[w.rng.IntN(len(w.machines))]
	for _, m := range w.machines {
		if m != x {
			w.net.cutBoth(x.id, m.id, d, false)
		}
	}
	w.after(d+2*s, w.isolateRegions)
}

// regionalReader is a client that reaches other nodes only through its home node. It has its own clocks.
type regionalReader struct {
	w       *World
	id      int
	home    kv.NodeID
	c       *client
	clock   *clock
	dating  routing.Dating
	undated bool // no ages reach it, as if the nodes ran a release before 0.6.0
}

// restart replaces the reader's process by one that knows nothing.
func (r *regionalReader) restart() {
	w := r.w
	r.c = newClient(w, r.id, w.rng.Uint64())
	r.dating = routing.Dating{}
	for _, m := range w.machines {
		if m.id != r.home {
			r.c.cutFrom = append(r.c.cutFrom, m.id)
		}
	}
	r.clock = newClock(w.scheduler, w.cfg.ClockPPM)
	r.undated = w.chance(0.25)
	if !r.undated { // only a known age makes up for a wrong wall clock
		r.clock.wall = w.between(-3600*s, 3600*s)
	}
}

func (r *regionalReader) now() routing.Moment {
	return routing.Moment{Monotonic: r.clock.now(), WallMillis: r.clock.wallMillis()}
}

// next schedules the reader's next step.
func (r *regionalReader) next() {
	w := r.w
	w.after(w.upTo(300*ms), func() {
		switch {
		case w.phase.calm:
		case w.chance(0.1):
			r.restart()
			r.next()
		case r.c.s.Observed() == 0 || w.chance(0.1):
			r.fetchMap()
		default:
			r.read()
		}
	})
}

// fetchMap asks the home node for its map, which comes with the age of a timestamp.
func (r *regionalReader) fetchMap() {
	c, asked := r.c, r.now()
	q := c.s.Map.Ask("")
	q.Local = true
	c.send(r.home, nil, &kv.AdminRequest{Topology: &q.TopologyQuery}, func(a answer) {
		if c != r.c || a.err != nil {
			return
		}
		c.observe(a.observed)
		c.s.LearnAnswer(q, a.admin.Topology)
		if !r.undated {
			r.dating.Learn(a.admin.Topology.Drawn, asked, r.now())
		}
	})
	r.next()
}

// read reads a key at the home node, in a state that is at most, or exactly, some time old.
func (r *regionalReader) read() {
	w, c := r.w, r.c
	bound := time.Duration(w.between(100*ms, 8*s))
	p := r.dating.Present(r.now(), c.s.Observed(), time.Duration(float64(w.now-c.observedAt)*r.clock.rate))
	o, ok := readOpts{past: true, node: r.home, timeout: 500 * ms}, false
	if w.chance(0.5) {
		o.stale.NotBefore = p.NotBefore(bound)
		ok = o.stale.NotBefore != 0
	} else {
		o.at, ok = p.Exactly(bound)
		o.stale.Follower = true
		bound += p.Drift()
	}
	if !ok || !p.Dated && !r.undated {
		w.hist.counts["stale reads that need the oracle"]++
		r.fetchMap()
		return
	}
	c.readAll([]kv.Key{w.key(c.somePartition(), "reg", c.someKey())}, o, func(op *check.Op) {
		if op.Result == check.Done {
			w.hist.counts["reads within a bound"]++
			w.hist.staleReads = append(w.hist.staleReads, check.StaleRead{Op: op, Bound: bound})
		}
		r.next()
	})
}
