package sim

import (
	"time"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// lastingScenarios returns the scenarios with routes. In those named lasting, faults become permanent.
func lastingScenarios() []*Scenario {
	five := lastingOn(5, "lasting-five", "the scenario lasting on five nodes, between which replicas move")
	// Without internal keyspaces, the healthy set can be smaller, and partitions lose their majority.
	bare := lastingOn(5, "lasting-bare", "the scenario lasting-five without internal keyspaces, so that the healthy set is smaller")
	bare.Expiring, bare.Load.Mix = false, bare.Load.Mix[1:]
	seven := lastingOn(7, "lasting-seven", "the scenario lasting on seven nodes, two of which are outside the core")
	return []*Scenario{
		lastingOn(3, "lasting", "faults of all kinds become permanent, and all work that has its majorities must progress"),
		five, bare, seven, lastingStopped(), lastingFlapping(), lastingRefused(), routedLeases(), routedUpgrade(),
	}
}

// lastingOn returns a scenario whose random faults are followed by permanent ones. Its load is light,
// because a run is long.
func lastingOn(nodes int, name, about string) *Scenario {
	c := splitting(name, about, base("", ""))
	c.Nodes, c.Partitions, c.Revisioned, c.Expiring, c.LoopsMax = nodes, 3, 1, true, 2
	c.Routes, c.Lasting.Faults, c.Duration = true, nodes, 4*time.Second
	c.Load.Mix = []Share{{"expiring", 2}, {"transfer", 2}, {"register", 1}, {"objects", 1}, {"feed", 1}, {"follow", 1}}
	c.Load.Clients, c.Load.Think, c.Load.Cross, c.Load.CopyTimeout = 8, 200*ms, 0.7, s
	c.Process.Crash, c.Process.Pause, c.Process.Stall = 6*time.Second, 8*time.Second, 10*time.Second
	c.Process.Transfer, c.Process.Split, c.Process.Flush = time.Second, 4*time.Second, 5*time.Second
	c.Links.Cut, c.Links.Firewall = 3*time.Second, 6*time.Second
	if nodes > 3 {
		c.Process.Move = 2 * time.Second
	}
	c.configure(func(n *node.Config) {
		skipTime(n)
		smallLog(n)
		n.Core.DeadAfter, n.Retention, n.RetainInterval = 6*time.Second, kv.OutcomeHorizon, 2*time.Second
	})
	return c
}

// lastingScripted returns a scenario without random faults, whose caller chooses the permanent ones.
func lastingScripted(nodes int, name, about string) *Scenario {
	c := lastingOn(nodes, name, about)
	c.Process, c.Links = ProcessFaults{Split: 1000 * time.Hour}, LinkFaults{} // a probe splits
	c.Expiring, c.Load.Mix, c.Load.Clients, c.LoopsMax, c.Duration = false, c.Load.Mix[1:], 2, 1, time.Second
	return c
}

// lastingStopped stops two nodes of a cluster that has more nodes than one round of queries reaches.
func lastingStopped() *Scenario {
	c := lastingScripted(14, "lasting-stopped", "one of fourteen nodes dies and another freezes, which must cause no tunnels and few queries")
	c.Lasting.script = func(d *damage) {
		a, b := d.w.pair()
		d.nodes[a], d.nodes[b] = nodeDead, nodeFrozen
	}
	return c
}

// routedLeases has routes change all the time under reads at any node. A heartbeat and its response
// then often take different routes, of which one is slow.
func routedLeases() *Scenario {
	c := hot()
	c.Name, c.About = "routed-leases", "lease reads of one key at random nodes, while short faults of links keep changing the routes"
	c.Routes, c.Load.Think = true, 10*ms
	c.Process.Crash, c.Process.Stall = 10*time.Second, 0
	c.Links.Cut, c.Links.Firewall, c.Links.Slow = 2500*time.Millisecond, 1500*time.Millisecond, 2*time.Second
	return c
}

// routedUpgrade mixes nodes that take part in routing with older ones.
func routedUpgrade() *Scenario {
	c := upgrading()
	c.Name, c.About = "routed-upgrade", "the scenario upgrading with routes, in which older nodes take no part"
	c.Routes, c.Links.Firewall, c.Load.Clients, c.Duration = true, 3*time.Second, 4, 15*time.Second
	return c
}

// lastingFlapping has a link that works for longer than the first probation, and then fails again.
func lastingFlapping() *Scenario {
	c := lastingScripted(3, "lasting-flapping", "a link keeps failing for a second, and its route must settle on a relay")
	c.Lasting.script = func(d *damage) {
		a, b := d.w.pair()
		d.links[a][b], d.rhythm = linkFlaps, flapping{down: s, up: d.w.between(6*s, 9*s)}
		d.healthy = []kv.NodeID{1, 2, 3}
	}
	return c
}

// lastingRefused leaves some pairs of nodes with one working relay among several, or with none.
func lastingRefused() *Scenario {
	c := lastingScripted(5, "lasting-refused", "links are cut, and some of the nodes that offer to relay refuse all tunnels")
	c.Lasting.script = func(d *damage) {
		for _, i := range d.w.rng.Perm(5)[:4] {
			d.noTunnels[i+1] = true
		}
		for range 2 {
			a, b := d.w.pair()
			d.links[a][b] = linkCut
		}
	}
	return c
}

func lastingMutants() []MutantCase {
	three, flapping, stopped, refused := []string{"lasting"}, []string{"lasting-flapping"}, []string{"lasting-stopped"}, []string{"lasting-refused"}
	return []MutantCase{
		{Mutant: invariant.NoRerouting, Scenarios: three, Seeds: 10},
		{Mutant: invariant.NoReturnToDirect, Scenarios: three, Seeds: 10},
		{Mutant: invariant.NoProbation, Scenarios: flapping, Seeds: 2},
		{Mutant: invariant.ProbationFixed, Scenarios: flapping, Seeds: 5},
		{Mutant: invariant.OfferUnheard, Scenarios: stopped, Seeds: 2},
		{Mutant: invariant.QueriesToAll, Scenarios: stopped, Seeds: 2},
		{Mutant: invariant.QueriesStayEager, Scenarios: stopped, Seeds: 2},
		{Mutant: invariant.RelayNotShunned, Scenarios: refused, Seeds: 10},
		{Mutant: invariant.RelayKept, Scenarios: refused, Seeds: 10},
	}
}
