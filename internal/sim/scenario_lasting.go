package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// lastingScenarios returns the scenarios with routes. In those named lasting, faults become permanent.
func lastingScenarios() []*Scenario {
	five := lastingOn(5, "lasting-five", "the scenario lasting on five nodes, between which replicas move")
	// Without internal keyspaces, the healthy set can be smaller, and partitions lose their majority.
	bare := lastingOn(5, "lasting-bare", "the scenario lasting-five without internal keyspaces, so that the healthy set is smaller")
	bare.Expiring = false
	bare.Load.Mix = bare.Load.Mix[1:]
	seven := lastingOn(7, "lasting-seven", "the scenario lasting on seven nodes, two of which are outside the core")
	return []*Scenario{
		lastingOn(3, "lasting", "faults of all kinds become permanent, and all work that has its majorities must progress"),
		five, bare, seven, lastingStopped(), lastingFlapping(), lastingBrief(), lastingRefused(), lastingCrowded(),
		lastingCutOff(), lastingCable(), lastingUnsteady(), lastingBystanders(), lastingSpares(), lastingMove(),
		lastingRelay(), liveHungLeader(), routedLeases(), routedUpgrade(),
	}
}

// lastingOn returns a scenario whose random faults are followed by permanent ones. Its load is light,
// because a run is long.
func lastingOn(nodes int, name, about string) *Scenario {
	c := splitting(name, about, base("", ""))
	c.Nodes = nodes
	c.Partitions = 3
	c.Revisioned = 1
	c.Expiring = true
	c.LoopsMax = 2
	c.Routes = true
	c.Lasting.Faults = nodes
	c.Duration = 4 * time.Second
	c.Load.Mix = []Share{{"expiring", 2}, {"transfer", 2}, {"register", 1}, {"objects", 1}, {"feed", 1}, {"follow", 1}}
	c.Load.Clients = 8
	c.Load.Think = 200 * ms
	c.Load.Cross = 0.7
	c.Load.CopyTimeout = s
	c.Process.Crash = 6 * time.Second
	c.Process.Pause = 8 * time.Second
	c.Process.Stall = 10 * time.Second
	c.Process.Transfer = time.Second
	c.Process.Split = 4 * time.Second
	c.Process.Flush = 5 * time.Second
	c.Links.Cut = 3 * time.Second
	c.Links.Firewall = 6 * time.Second
	if nodes > 3 {
		c.Process.Move = 2 * time.Second
	}
	c.configure(func(n *node.Config) {
		skipTime(n)
		smallLog(n)
		n.Core.DeadAfter = 6 * time.Second
		n.Retention = kv.OutcomeHorizon
		n.RetainInterval = 2 * time.Second
	})
	return c
}

// lastingScripted returns a scenario without random faults, whose caller chooses the permanent ones.
func lastingScripted(nodes int, name, about string) *Scenario {
	c := lastingOn(nodes, name, about)
	c.Process = ProcessFaults{Split: 1000 * time.Hour}
	c.Links = LinkFaults{} // a probe splits
	c.Expiring = false
	c.Load.Mix = c.Load.Mix[1:]
	c.Load.Clients = 2
	c.LoopsMax = 1
	c.Duration = time.Second
	return c
}

// lastingStopped stops two nodes of a cluster that has more nodes than one round of queries reaches.
func lastingStopped() *Scenario {
	c := lastingScripted(14, "lasting-stopped", "one of fourteen nodes dies and another freezes, which must cause no tunnels and few queries")
	c.Lasting.script = func(d *damage) {
		a, b := d.w.pair()
		d.nodes[a] = nodeDead
		d.nodes[b] = nodeFrozen
	}
	return c
}

// routedLeases has routes change all the time under reads at any node. A heartbeat and its response
// then often take different routes, of which one is slow.
func routedLeases() *Scenario {
	c := hot()
	c.Name = "routed-leases"
	c.About = "lease reads of one key at random nodes, while short faults of links keep changing the routes"
	c.Leases = true
	c.Routes = true
	c.Nodes = 4
	c.Load.Think = 10 * ms
	c.Duration = 25 * time.Second
	// Other faults are rare, because only steady links become the legs of a route.
	c.Network.Spike = 0.0002
	c.Network.Break = 0.00005
	c.Process.Crash = 0
	c.Process.Pause = 12 * time.Second
	c.Process.Stall = 0
	c.Links.Cut = 3 * time.Second
	c.Links.Firewall = time.Second
	c.Links.Slow = 2 * time.Second
	return c
}

// routedUpgrade relays the links between nodes of two releases.
func routedUpgrade() *Scenario {
	c := upgrading()
	c.Name = "routed-upgrade"
	c.About = "the scenario upgrading with routes around broken links"
	c.Routes = true
	c.Links.Firewall = 3 * time.Second
	c.Load.Clients = 4
	c.Duration = 15 * time.Second
	return c
}

// lastingFlapping has a link that works for longer than the first probation, and then fails again.
func lastingFlapping() *Scenario {
	c := lastingScripted(3, "lasting-flapping", "a link keeps failing for a second, and its route must settle on a relay")
	c.Lasting.script = func(d *damage) {
		a, b := d.w.pair()
		d.links[a][b] = linkFlaps
		d.rhythm = flapping{down: s, up: d.w.between(6*s, 9*s)}
		d.healthy = []kv.NodeID{1, 2, 3}
	}
	return c
}

// lastingBrief has links that fail so briefly that only some of the failures, with their
// retransmissions, outlast the support duration. A probe therefore often passes a short probation.
func lastingBrief() *Scenario {
	c := lastingScripted(5, "lasting-brief", "three links of a node keep failing for a fraction of a second, and their routes must settle")
	c.Lasting.script = func(d *damage) {
		d.healthy = []kv.NodeID{1, 2, 3, 4, 5}
		a, spared := d.w.pair()
		for _, b := range without(without(d.healthy, a), spared) {
			d.links[a][b] = linkFlaps
		}
		d.rhythm = flapping{down: d.w.between(100*ms, 400*ms), up: d.w.between(3*s, 8*s)}
	}
	return c
}

// lastingRefused leaves a pair of nodes with one working relay among three.
func lastingRefused() *Scenario {
	c := lastingScripted(5, "lasting-refused", "a link is cut, and most of the nodes that offer to relay refuse all tunnels")
	c.Lasting.script = func(d *damage) {
		d.healthy = []kv.NodeID{1, 2, 3, 4, 5}
		a, b := d.w.pair()
		d.links[a][b] = linkCut
		relays := without(without(d.healthy, a), b)
		for _, id := range without(relays, pick(d.w, relays...)) {
			d.noTunnels[id] = true
		}
	}
	return c
}

// lastingCrowded has a relay run out of slots once it carries a link, over which a repair may later
// need to send a snapshot (L123).
func lastingCrowded() *Scenario {
	c := lastingScripted(5, "lasting-crowded", "a node is dead, and the relay of a cut link refuses all further tunnels")
	c.Partitions = 8
	c.Lasting.script = func(d *damage) {
		w, all := d.w, []kv.NodeID{1, 2, 3, 4, 5}
		a, b := w.pair()
		dead := pick(w, without(without(all, a), b)...)
		d.healthy = without(all, dead)
		d.nodes[dead] = nodeDead
		d.links[a][b] = linkCut
		w.after(3*s, func() {
			if via := w.machine(a).alive().links.table.Via(b); via != route.Direct {
				w.machine(via).noTunnels = true
			}
		})
	}
	return c
}

// lastingRelay leaves a link with one possible relay, and checks the status while the core's leader
// changes (L133).
func lastingRelay() *Scenario {
	c := lastingScripted(3, "lasting-relay", "a link is blocked, and the status must count its only relay as needed")
	c.Disk.SyncTime = 20 * ms // reports reach a new leader of the core before it serves
	c.Lasting.script = func(d *damage) {
		w := d.w
		a, b := w.pair()
		d.links[a][b] = pick(w, linkCut, linkWalled)
		d.healthy = []kv.NodeID{1, 2, 3}
		w.after(recoveryMax/2, func() {
			end := w.now + recoveryMax
			w.regularly(2*time.Second, end, func() { w.transfer(kv.SystemPartition, pick(w, d.healthy...)) })
			w.regularly(20*time.Millisecond, end, func() { w.checkSoleRelay(1 + 2 + 3 - a - b) })
		})
	}
	return c
}

// lastingCutOff leaves one node that reaches both others, and does not relay for them. It must lead
// all partitions, even if it is drained (L118).
func lastingCutOff() *Scenario {
	c := lastingScripted(3, "lasting-cutoff", "two nodes cannot reach each other even through a relay, so the third must lead")
	c.Lasting.script = func(d *damage) {
		a, b := d.w.pair()
		hub := 1 + 2 + 3 - a - b
		d.links[a][b] = linkCut
		d.noTunnels[hub] = true
		d.healthy = without([]kv.NodeID{1, 2, 3}, b)
		if d.w.rng.IntN(2) == 0 {
			d.w.after(recoveryMax, func() {
				d.w.askCore(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: hub, Duty: kv.DutyDrained}})
			})
		}
	}
	return c
}

// lastingUnsteady has two nodes that are worse connected than the third for only moments at a time (L119).
func lastingUnsteady() *Scenario {
	c := lastingScripted(3, "lasting-unsteady", "a link without a relay keeps failing for seconds, and leaders must stay away from it")
	c.Lasting.script = func(d *damage) {
		a, b := d.w.pair()
		d.links[a][b] = linkFlaps
		d.rhythm = flapping{down: 2500 * ms, up: 2 * s}
		d.noTunnels[1+2+3-a-b] = true
		d.healthy = without([]kv.NodeID{1, 2, 3}, b)
	}
	return c
}

// lastingCable has a node that is never gone for long enough to be suspected (L119).
func lastingCable() *Scenario {
	c := lastingScripted(3, "lasting-cable", "all links of a node keep failing for a second, and it must not attract leaders")
	c.Lasting.script = func(d *damage) {
		a, _ := d.w.pair()
		d.healthy = without([]kv.NodeID{1, 2, 3}, a)
		d.rhythm = flapping{down: s, up: 3 * s}
		for _, b := range d.healthy {
			d.links[a][b] = linkFlaps
		}
	}
	return c
}

// lastingBystanders has nodes that the others regain at different times after each outage, above all
// those that need a relay. That must not move the leaders of the others (L122).
func lastingBystanders() *Scenario {
	c := lastingScripted(7, "lasting-bystanders", "the links of one or two nodes keep failing for seconds, and the leaders on other nodes must stay")
	c.Lasting.long = true
	c.Lasting.script = func(d *damage) {
		a, b := d.w.pair()
		flapping := pick(d.w, []kv.NodeID{a}, []kv.NodeID{a, b})
		d.healthy = []kv.NodeID{1, 2, 3, 4, 5, 6, 7}
		for _, id := range flapping {
			d.healthy = without(d.healthy, id)
		}
		for _, id := range flapping {
			for _, m := range d.w.machines {
				if m.id != id {
					d.links[id][m.id] = linkFlaps
				}
			}
			d.links[id][pick(d.w, d.healthy...)] = linkCut
		}
	}
	return c
}

// lastingSpares has a repair choose between a spare node that works and one that does not (Z14, Z15).
func lastingSpares() *Scenario {
	c := lastingScripted(5, "lasting-spares", "a node dies or its disk hangs, and the disk of a spare node is full")
	c.Lasting.script = func(d *damage) {
		a, b := d.w.pair()
		d.nodes[a] = pick(d.w, nodeDead, diskHung)
		d.nodes[b] = pick(d.w, engineRoom, disksFull)
	}
	return c
}

// lastingMove starts a move that cannot finish, in a partition that also needs a repair (L117).
func lastingMove() *Scenario {
	c := lastingScripted(5, "lasting-move", "an administrator moves a replica off a node that dies, to another node that dies")
	c.Lasting.script = func(d *damage) {
		id := d.w.traps.partitions[0]
		p, _ := d.w.leader(id)
		if p == nil {
			return
		}
		move := &kv.ChangeReplicas{Partition: id}
		for _, m := range d.w.machines {
			if _, has := d.w.lasting.descriptors[id].ReplicaOn(m.id); !has {
				move.Add = m.id
			} else if m != p.m {
				move.Remove = m.id
			}
		}
		p.admin(&kv.AdminRequest{ChangeReplicas: move}, ignoreAnswer)
		d.nodes[move.Add] = nodeDead
		d.nodes[move.Remove] = nodeDead
	}
	return c
}

// liveHungLeader loses the vote request of a transfer on its way to the third voter, which stays bound
// to a former leader that can neither vote nor campaign (L115).
func liveHungLeader() *Scenario {
	return stage("live-hung", "a leader's disk hangs while its followers briefly cannot reach each other", 3*time.Second, func(w *World, _ kv.PartitionID, x kv.NodeID) {
		followers := without([]kv.NodeID{1, 2, 3}, x)
		w.machine(x).stall(8 * s)
		w.net.cutBoth(followers[0], followers[1], s, false)
	})
}

func lastingMutants() []MutantCase {
	three, flapping, stopped, refused := []string{"lasting"}, []string{
		"lasting-flapping",
	}, []string{"lasting-stopped"}, []string{"lasting-refused"}
	return []MutantCase{
		{Mutant: invariant.NoRerouting, Scenarios: three, Seeds: 10},
		{Mutant: invariant.NoReturnToDirect, Scenarios: three, Seeds: 10},
		{Mutant: invariant.NoProbation, Scenarios: flapping, Seeds: 2},
		{Mutant: invariant.ProbationFixed, Scenarios: flapping, Seeds: 5},
		{Mutant: invariant.OfferUnheard, Scenarios: stopped, Seeds: 2},
		{Mutant: invariant.QueriesToAll, Scenarios: stopped, Seeds: 2},
		{Mutant: invariant.QueriesStayEager, Scenarios: stopped, Seeds: 2},
		{Mutant: invariant.RelayNotShunned, Scenarios: []string{"lasting-cutoff"}, Seeds: 3},
		{Mutant: invariant.RelayKept, Scenarios: refused, Seeds: 10},
		{Mutant: invariant.CrowdedKept, Scenarios: []string{"lasting-crowded"}, Seeds: 20},
		{Mutant: invariant.RelayUncounted, Scenarios: []string{"lasting-relay"}, Seeds: 2},
		{Mutant: invariant.EarlyFindingsDropped, Scenarios: []string{"lasting-relay"}, Seeds: 10},
		{Mutant: invariant.ReleasePostponed, Scenarios: []string{"live-hung"}, Seeds: 5},
		{Mutant: invariant.UnfitAwaited, Scenarios: []string{"lasting-move"}, Seeds: 3},
		{Mutant: invariant.CutOffLeads, Scenarios: []string{"lasting-cutoff"}, Seeds: 5},
		{Mutant: invariant.ToTheCutOff, Scenarios: []string{"lasting-cutoff"}, Seeds: 10},
		{Mutant: invariant.FlappingLeads, Scenarios: []string{"lasting-cable"}, Seeds: 5},
		{Mutant: invariant.RestEndsAnyway, Scenarios: []string{"lasting-unsteady"}, Seeds: 40},
		{Mutant: invariant.FailedTargetKept, Scenarios: []string{"lasting-spares"}, Seeds: 10},
		{Mutant: invariant.HungKeepsReplicas, Scenarios: []string{"lasting-spares"}, Seeds: 10},
	}
}
