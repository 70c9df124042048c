package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// A gateway stands for the part of a node that serves etcd's clients: several clients share its
// write IDs. It does not crash with the machines, so its clients must learn every outcome.
type gateway struct {
	writer *routing.Writer
	calls  []*clientCall // some may have ended
}

const (
	gateways     = 3 // every fourth client has none, like kvd's own client
	gatewaySlots = 6 // fewer than it has clients, so that some wait
)

// gatewayOf returns a client's gateway, or nil if its writes carry no ID.
func (w *World) gatewayOf(c *client) *gateway {
	i := c.id / len(w.spaces.revisioned) % (gateways + 1)
	if w.cfg.Limits.Budget.Judged { // only a write with an ID can be held to a budget of failures
		i %= gateways
	}
	if i == gateways {
		return nil
	}
	g := &w.spaces.gateways[i]
	if g.writer == nil {
		g.writer = routing.NewWriter(kv.NodeID(i+1), uint64(w.now), gatewaySlots)
	}
	return g
}

// restartGateway ends the calls of one gateway. Their requests may still arrive.
func (w *World) restartGateway() {
	g := &w.spaces.gateways[w.rng.IntN(gateways)]
	calls := g.calls
	*g = gateway{}
	for _, k := range calls {
		if !k.ended {
			k.act(k.machine.Ended(kv.Errorf(kv.Canceled, "the gateway restarted")))
		}
	}
}

// judgeOutcome counts the writes with an ID. Their outcome may stay unknown only if the deadline
// passed, the gateway restarted, or the call took longer than receipts are kept.
func (w *World) judgeOutcome(op *revisioned.Op, err *kv.Error, restarted bool) {
	w.hist.counts["writes with an ID"]++
	if err == nil || err.Kind != kv.Ambiguous {
		return
	}
	config := node.Config{ReceiptWindow: kv.ReceiptWindow}
	if w.cfg.Node != nil {
		w.cfg.Node(&config)
	}
	window := float64(config.ReceiptWindow) * (1 - float64(w.cfg.ClockPPM)/1e6)
	switch took := w.now - op.Call; {
	case restarted:
		w.hist.counts["outcomes unknown after a restart"]++
	case err.Late && took < outcomeMax, float64(took) >= window:
		w.hist.counts["outcomes unknown for lack of time"]++
	default:
		w.violate("outcomes become known", "", "after %d ms: %v: %s", took/ms, err, op)
	}
}

// outcomeMax exceeds the time for which the faults of any scenario keep a keyspace unavailable.
const outcomeMax = 60 * s

// revisionedOnce has clients that wait for every outcome, while leaders change and requests,
// responses and gateways are lost.
func revisionedOnce() *Scenario {
	c := revisionedAlone("revised-once", "revisioned writes that must execute once, while leaders change, connections break and requests arrive late")
	c.Load.Keys = 4
	c.Load.Mix = []Share{{"objects", 3}, {"revise", 5}, {"lessee", 3}, {"lookups", 1}, {"compact", 2}}
	c.Load.TimeoutMin = outcomeMax
	c.Load.TimeoutMax = outcomeMax
	c.Clients = ClientFaults{LoseRequest: 0.01, LoseAnswer: 0.05, Double: 0.05, DoubleLate: 400 * ms, Cancel: 0.5}
	c.Disk.ApplyMax = 10 * ms
	c.Disk.ReadMax = 10 * ms
	c.Process.Transfer = 500 * time.Millisecond
	c.Process.Crash = 3 * time.Second
	c.Process.Pause = 4 * time.Second
	c.Links.Cut = 3 * time.Second
	c.Script.Act = func(w *World) { w.regularly(2*time.Second, w.phase.endOf, w.restartGateway) }
	c.Duration = 10 * time.Second
	return c
}

// revisionedForgetful discards receipts so quickly that clients' queries arrive too late.
func revisionedForgetful() *Scenario {
	c := revisionedOnce()
	c.Name = "revised-forgetful"
	c.About = "the scenario revised-once, with receipts and old versions that are deleted after 20 ms"
	c.Load.Clients = 14
	c.Node = func(n *node.Config) {
		forgetsSoon(n)
		n.RetainInterval = 50 * time.Millisecond
		n.ReceiptWindow = 20 * time.Millisecond
	}
	return c
}

// revisionedLate has writes and queries arrive several terms after they were sent.
func revisionedLate() *Scenario {
	c := revisionedAlone("revised-late", "revisioned writes that arrive late, while leaders change ten times a second and history is compacted")
	c.Load.Clients = 24
	c.Load.Keys = 4
	c.Load.Think = 30 * ms
	c.Load.Mix = []Share{{"objects", 1}, {"revise", 4}, {"compact", 3}}
	c.Load.TimeoutMin = outcomeMax
	c.Load.TimeoutMax = outcomeMax
	c.Network.Spike = 0
	c.Clients = ClientFaults{LoseAnswer: 0.3, Double: 0.5, DoubleLate: 500 * ms}
	c.Process.Transfer = 20 * time.Millisecond
	c.Node = func(n *node.Config) {
		n.RetainInterval = 50 * time.Millisecond
		n.ReceiptWindow = 20 * time.Second
	}
	c.Duration = 8 * time.Second
	return c
}

// revisionedDeposed has queries reach leaders that do not know of the term which the write names.
func revisionedDeposed() *Scenario {
	c := revisionedCut()
	c.Name = "revised-deposed"
	c.About = "the scenario revised-cut, with many writes whose responses are lost"
	c.Load.Mix = []Share{{"objects", 1}, {"revise", 1}}
	c.Load.Think = 40 * ms
	c.Clients.LoseAnswer = 0.1
	c.Duration = 15 * time.Second
	return c
}

// revisionedHasty has writes arrive after their clients gave up and their slots were used again.
func revisionedHasty() *Scenario {
	c := revisionedAlone("revised-hasty", "clients of a revisioned keyspace whose deadlines pass before their writes arrive")
	c.Load.Mix = []Share{{"objects", 1}, {"revise", 1}}
	c.Load.TimeoutMin = 2 * ms
	c.Load.TimeoutMax = 20 * ms
	c.Clients = ClientFaults{LoseAnswer: 0.2, Double: 0.3, DoubleLate: 30 * ms}
	c.Duration = 3 * time.Second
	return c
}
