package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// shedding saturates all nodes, so that only their work and capacity tell them apart.
func shedding() *Scenario {
	const large, end = 6, 50 * s
	c := base("shedding", "overloaded nodes move leaders and replicas to a much larger node, where they stay")
	c.Nodes = 6
	c.Partitions = 6
	c.Capacity = 1
	c.largeNode = large
	c.Load.Clients = 8
	c.Load.Think = 80 * ms
	c.Load.Anywhere = 0.5
	c.Network.Spike = 0
	c.Clients = ClientFaults{}
	c.configure(func(n *node.Config) { n.Core.PartitionBytes = -1 })
	c.Duration = time.Duration(end + s)
	c.Script.Act = func(w *World) {
		held := map[kv.PartitionID]bool{}
		for at := 20 * s; at < end; at += 100 * ms {
			w.after(at, func() { keepsReplicas(w, large, held) })
		}
		w.after(end, func() {
			if len(held) < c.Partitions-1 {
				w.violate("placement follows load", "", "the large node holds only %d of %d busy partitions",
					len(held), c.Partitions)
			}
		})
	}
	return c
}

// flooded is like shedding, but the nodes refuse requests. The large node's low level then shows that
// it serves little, and not that it has room (rule Z23).
func flooded() *Scenario {
	c := shedding()
	c.Name = "flooded"
	c.About = "leaders stay where they are while all nodes are saturated and refuse requests"
	c.Nodes = 3
	c.largeNode = 3
	c.refuses = true
	c.Duration = 26 * time.Second
	c.Script.Act = func(w *World) {
		// No node counts as overloaded for its first ten seconds.
		w.after(8*s, func() {
			for _, id := range w.traps.partitions {
				before, _ := w.leader(id)
				w.after(17*s, func() {
					if now, _ := w.leader(id); before != nil && now != nil && now != before {
						w.violate("placement follows load", "", "the leader of partition %d moved from node %d to node %d, "+
							"which refuses requests too", id, before.m.id, now.m.id)
					}
				})
			}
		})
	}
	return c
}

// keepsReplicas checks that a node still has a voter of each partition in held, and adds its new ones.
func keepsReplicas(w *World, n kv.NodeID, held map[kv.PartitionID]bool) {
	for _, id := range w.traps.partitions {
		d := w.descriptorAtLeader(id)
		if d == nil || id == kv.SystemPartition {
			continue
		}
		switch r, has := d.ReplicaOn(n); {
		case has && r.Role == kv.RoleVoter:
			held[id] = true
		case held[id]:
			w.violate("placement follows load", "", "partition %d moved from the large node to an overloaded one", id)
		}
	}
}

// cpus returns the capacity that a machine reports, in thousandths of a CPU.
func (m *machine) cpus() int {
	if m.id == m.w.cfg.largeNode {
		return 3000
	}
	return 100
}
