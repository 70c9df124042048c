package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// These scenarios put the nodes as far apart as the default settings allow (rules L120 and L121).

// distant returns a scenario without faults in which each node has a region of its own. No request may
// fail, and leaders change only when the script makes them.
func distant(name, about string, nodes int, roundTrip time.Duration) *Scenario {
	c := base(name, about)
	c.Nodes = nodes
	c.Partitions = 4
	c.Routes = true
	c.Duration = 40 * time.Second
	c.geography = geography{regions: "abcde"[:nodes], roundTrips: map[string]ns{}, jitter: 0.1}
	for i, a := range c.geography.regions {
		for _, b := range c.geography.regions[i+1:] {
			c.geography.roundTrips[string([]rune{a, b})] = ns(roundTrip)
		}
	}
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Clients = ClientFaults{}
	c.Process.Flush = 0
	c.Load.Mix = []Share{{"counter", 1}}
	c.Load.Clients = 24
	c.Load.Keys = 64
	c.Load.Think = 15 * ms
	c.Load.CopyTimeout = 3 * s
	c.Load.TimeoutMin = 30 * s
	c.Load.TimeoutMax = 34 * s
	c.Load.copyTimeoutMin = c.Load.CopyTimeout // that of the Go client
	c.Limits.Budget = Budget{Judged: true, Elections: 10}
	c.Limits.Heal = 20 * time.Second
	c.configure(func(n *node.Config) { n.Core.LeaderMovesMax = -1 })
	return c
}

func distanceScenarios() []*Scenario {
	const far = kv.RoundTripSupported
	three := distant("distant-failovers", "the core's leader keeps crashing, among three nodes 400 ms apart", 3, far)
	three.Script.Act = crashLeaders(1)
	three.Limits.Gap = 6 * time.Second

	five := distant("distant-five", "the core's leader keeps crashing, among five nodes up to 400 ms apart", 5, far)
	five.Script.Act = crashLeaders(2)
	five.Limits.Gap = 8 * time.Second
	for pair, d := range map[string]ns{"ab": 30 * ms, "cd": 60 * ms, "ae": 250 * ms, "be": 250 * ms, "de": 330 * ms} {
		five.geography.roundTrips[pair] = d
	}

	transfers := distant("distant-transfers", "leaders move between nodes 400 ms apart", 3, far)
	transfers.Script.Act = transferLeaders
	transfers.Limits.Gap = 5 * time.Second

	validations := distant("distant-validations", "commits that read partitions 400 ms away need no locks there", 3, far)
	validations.Load.Mix = []Share{{"consult", 1}}
	validations.Load.Clients = 8
	validations.Load.Keys = 500
	validations.Duration = 20 * time.Second
	validations.Script.Act = expectValidations

	reshaping := distant("distant-splits", "partitions split and merge under transactions, among nodes 400 ms apart", 3, far)
	reshaping.Load.Mix = []Share{{"transfer", 1}}
	reshaping.Load.Cross = crossShare
	reshaping.Load.Clients = 8
	reshaping.Process.Split = 6 * time.Second
	reshaping = merged(reshaping.Name, reshaping.About, reshaping, 0)
	reshaping.Duration = 40 * time.Second

	mixed := general()
	mixed.Name = "distant"
	mixed.About = "the scenario general, among nodes 400 ms apart"
	mixed.geography = three.geography
	mixed.Routes = true
	mixed.Limits.Heal = 30 * time.Second
	mixed.Load.copyTimeoutMin = s
	mixed.Load.CopyTimeout = 3 * s
	mixed.Load.TimeoutMax = 12 * s
	mixed.Links.Cut = 8 * time.Second
	mixed.Process.Crash = 12 * time.Second
	mixed.Process.Pause = 10 * time.Second
	return []*Scenario{three, five, transfers, validations, reshaping, mixed}
}

// crashLeaders returns a script that repeatedly crashes the node of the core's leader. Each partition
// must have a leader again within the given number of terms.
func crashLeaders(terms kv.Term) func(*World) {
	return func(w *World) {
		for at := 2 * s; w.now+at+8*s < w.phase.endOf; at += 14 * s {
			w.after(at+w.upTo(s), func() {
				if p, _ := w.leader(kv.SystemPartition); p != nil {
					w.expectLeaders(terms, 5*s)
					p.m.crash(7 * s)
				}
			})
		}
	}
}

// transferLeaders is a script that keeps moving all leaders. Each move must take one term.
func transferLeaders(w *World) {
	for at := 2 * s; w.now+at+5*s < w.phase.endOf; at += 6 * s {
		w.after(at-100*ms, func() { // the successors miss appends, and need two round trips to catch up
			for _, from := range w.machines {
				for _, to := range w.machines {
					if from != to {
						w.net.link(from.id, to.id).cutBulk = w.now + 100*ms
					}
				}
			}
		})
		w.after(at, func() {
			w.expectLeaders(1, 4*s)
			for _, id := range append([]kv.PartitionID{kv.SystemPartition}, w.traps.partitions...) {
				w.expectTransfer(id, w.anyMachine(false).id, 4*s)
			}
		})
	}
}

// expectTransfer moves a leader to a node, and checks that the node leads after d.
func (w *World) expectTransfer(id kv.PartitionID, to kv.NodeID, d ns) {
	w.transfer(id, to)
	w.after(d, func() {
		if p, _ := w.leader(id); p != nil && p.m.id != to {
			w.violate("transfers succeed", "", "node %d leads partition %d %d ms after its transfer to node %d", p.m.id, id, d/ms, to)
		}
	})
}

// expectValidations is a script that checks that leaders keep validating reads without locks. After a
// timeout, they would take locks for five seconds (K7).
func expectValidations(w *World) {
	const least = 40
	w.after(w.phase.endOf-w.now, func() {
		if n := w.hist.counts["validations"]; n < least {
			w.violate("validations without locks", "", "only %d validations were sent, want at least %d", n, least)
		}
	})
}

// expectLeaders checks that after d, every partition has a leader at most the given number of terms
// after its present one.
func (w *World) expectLeaders(terms kv.Term, d ns) {
	for _, id := range append([]kv.PartitionID{kv.SystemPartition}, w.traps.partitions...) {
		_, before := w.leader(id)
		w.after(d, func() {
			switch p, term := w.leader(id); {
			case p == nil:
				w.violate("terms per election", "", "partition %d has no leader %d ms after it lost one", id, d/ms)
			case term > before+terms:
				w.violate("terms per election", "", "partition %d went from term %d to %d, the limit is %d more", id, before, term, terms)
			case term > before:
				w.hist.counts["distant elections"]++
				w.hist.counts["distant terms"] += int(term - before)
			}
		})
	}
}

func distanceMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.DistanceIgnored, Scenarios: []string{"distant-failovers"}, Seeds: 2},
		{Mutant: invariant.NoGivingWay, Scenarios: []string{"distant-failovers"}, Seeds: 3},
		{Mutant: invariant.TransferHurried, Scenarios: []string{"distant-transfers"}, Seeds: 3},
		{Mutant: invariant.ValidationHurried, Scenarios: []string{"distant-validations"}, Seeds: 3},
	}
}
