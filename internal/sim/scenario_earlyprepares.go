package sim

import (
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// prepare sends the client's early Prepares to the participants of a commit (rule H10). With the
// trap "ahead", they arrive in any order, some of them long after the commit has finished.
func (k *clientCall) prepare(a routing.Action) {
	w := k.c.w
	if !w.cfg.Load.Ahead || k.machine.Stats().Sends > 1 {
		return
	}
	for _, p := range k.c.s.Participants(a, nil) {
		x, ok := p.Prepare(a)
		if !ok {
			continue
		}
		w.hist.counts["prepared by a client"]++
		var late ns
		if w.traps.byEvent["ahead"] {
			switch w.rng.IntN(6) {
			case 0:
				late = w.upTo(20 * ms)
			case 1:
				late = w.between(20*ms, 3*s)
			case 2:
				w.send(x.Node, alone(x.Request), nil, func(answer) {})
			}
		}
		w.after(late, func() {
			if late < 20*ms || !w.phase.calm {
				w.send(x.Node, x.Request, nil, func(answer) {})
			}
		})
	}
}

// alone returns a copy of an early Prepare with a transaction ID that no coordinator will ever see.
func alone(req *kv.Request) *kv.Request {
	q := *req.Prepare
	q.ID[0] ^= 0xff
	return &kv.Request{Partition: req.Partition, Generation: req.Generation, Prepare: &q}
}

// aheadScenarios returns the scenarios in which clients send early Prepares. When a commit request
// is lost, the locks of its Prepares stay unclaimed.
func aheadScenarios() []*Scenario {
	apart := twoPhase("crossing")
	apart.Name = "ahead-crossing"
	apart.About = "early Prepares that arrive before, after or without their commits"
	mixed := inParallel("ahead-parallel", "early Prepares, on nodes that pick a random commit mode at each start", twoPhase("crossing"), heldStages)
	mixed.Node = inParallelNowAndThen
	all := []*Scenario{apart, mixed}
	for _, c := range all {
		c.Load.Ahead = true
		c.Clients.LoseRequest = max(c.Clients.LoseRequest, 0.03)
		c.Traps = append(c.Traps, Trap{"ahead", 0})
	}
	return all
}
