package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// gathering tests the colocation of leaders with the oracle, at a round-trip time of 1 ms. At
// first, one node lacks the capacity to serve all clients. Later its capacity is raised.
//
// The network has no faults. Late heartbeats would make the oracle's node rest for half a minute, during which
// no leader may move to it (rules L85, L87).
func gathering() *Scenario {
	c := base("gathering", "leaders move to the oracle's node under load, as far as its capacity allows")
	c.Partitions = 6
	c.HashPartitions = 2
	c.Load.Clients = 40
	c.Load.Think = 60 * ms // about 1,000 requests per second, which overload one node, but none of three
	c.Network = NetworkFaults{DelayMin: 500 * us, DelayMax: 600 * us}
	c.Clients = ClientFaults{}
	c.Load.Mix = append(c.Load.Mix, Share{"hash", 4})
	c.Capacity = 800
	c.Script.Act = func(w *World) {
		w.after(12*s, func() {
			w.hasRoom()
			w.cfg.Capacity = 100_000
		})
		w.after(24*s, w.gathered)
	}
	c.Duration = 25 * time.Second
	return c
}

// hasRoom checks that the oracle's node leads at least one partition and is not overloaded. Lower
// latency makes clients send more requests, so the node may temporarily exceed its target
// utilization.
func (w *World) hasRoom() {
	const busyMax = 900
	p, _ := w.leader(kv.SystemPartition)
	if p == nil {
		return
	}
	leads := 0
	for _, id := range w.traps.partitions {
		if l, _ := w.leader(id); l == p {
			leads++
		}
	}
	share := p.loops[0].usage.share
	w.hist.counts["oracle's utilization"] = share
	if share > busyMax || leads == 0 {
		w.violate("leaders gather where there is room", "", "the oracle's node leads %d partitions and has a utilization of %d/1000", leads, share)
	}
}

// gathered checks that all partition leaders are on the node that leads the core.
func (w *World) gathered() {
	p, _ := w.leader(kv.SystemPartition)
	for _, id := range w.traps.partitions {
		if l, _ := w.leader(id); l != nil && p != nil && l != p {
			w.violate("leaders gather where there is room", "", "partition %d is led by node %d, the core by node %d, which has capacity for all leaders", id, l.m.id, p.m.id)
		}
	}
}
