package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// lossyLeadsMax is how long a node may lead after its links have begun to lose packets.
const lossyLeadsMax = 18 * s

func lossyScenarios() []*Scenario {
	return []*Scenario{
		lastingLossy("lasting-lossy", "the links of the core's leader lose packets, and the other nodes must lead", true),
		lastingLossy("lasting-lossy-in", "the scenario lasting-lossy with losses that only the other nodes can count", false),
	}
}

// lastingLossy has the core's leader lose packets: those that it receives, or with outgoing those that it
// sends, and then perhaps both. It must give up all leaderships, and get none back although an
// administrator keeps trying (L135).
func lastingLossy(name, about string, outgoing bool) *Scenario {
	c := lastingScripted(3, name, about)
	c.LoopsMax = 2
	c.Lasting.script = func(d *damage) {
		w := d.w
		lossy := max(w.lasting.core, 1)
		d.healthy = without([]kv.NodeID{1, 2, 3}, lossy)
		d.loss = 0.2 // with more, the node tends to lose its leaderships by elections anyway
		incoming := !outgoing || w.chance(0.5)
		for _, other := range d.healthy {
			if outgoing {
				d.links[lossy][other] = linkLossy
			}
			if incoming {
				d.links[other][lossy] = linkLossy
			}
		}
		w.after(lossyLeadsMax, func() {
			w.regularly(100*time.Millisecond, w.now+steadyMax, func() { w.lasting.checkLeadsNothing(lossy) })
		})
	}
	return c
}

// checkLeadsNothing checks that a node leads no partition while the faults last, and asks for each to be
// moved there.
func (x *lasting) checkLeadsNothing(id kv.NodeID) {
	if x.damage.over {
		return
	}
	for _, d := range x.partitions() {
		if p, _ := x.w.leader(d.Partition); p != nil && p.m.id == id {
			x.violate("a lossy node leads nothing", "node %d leads partition %d", id, d.Partition)
		}
		x.w.transfer(d.Partition, id)
	}
}

func lossyMutants() []MutantCase {
	lossy := []string{"lasting-lossy"}
	return []MutantCase{
		{Mutant: invariant.LossyLeads, Scenarios: lossy, Seeds: 10},
		{Mutant: invariant.ToTheLossy, Scenarios: lossy, Seeds: 5},
		{Mutant: invariant.IncomingLossUnseen, Scenarios: []string{"lasting-lossy-in"}, Seeds: 5},
	}
}
