package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// shrinking removes six of nine overloaded nodes at once. Most partitions are idle, so no request
// restarts a replica move that has stopped. For a while, the promises of a remaining node arrive after
// they have expired, which lets leaders go to sleep before its new replicas have any data (L27).
func shrinking() *Scenario {
	const staying, begin, end = 3, 14 * s, 100 * s
	c := base("shrinking", "six of nine overloaded nodes leave at once, while one of the others responds late")
	c.Nodes = 9
	c.Founders = staying
	c.joined = true
	c.Capacity = 1
	c.Partitions = 3
	c.HashPartitions = 12
	c.Load.Mix = []Share{{"counter", 1}}
	c.Load.Clients = 4
	c.Load.Think = 200 * ms
	c.Load.Anywhere = 0.5
	c.Disk.ApplyMax = 100 * ms
	c.Disk.FlushTime = 200 * ms
	c.Process.Flush = 0
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Clients = ClientFaults{}
	c.configure(func(n *node.Config) { n.Core.PartitionBytes = -1 })
	c.Duration = time.Duration(end + s)
	c.Script.Act = func(w *World) {
		succeeded := func(a answer) bool { return a.err == nil }
		w.after(begin, func() {
			for _, m := range w.machines[staying:] {
				w.admin(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: m.id, Duty: kv.DutyLeaving}},
					succeeded, func(answer) {})
			}
		})
		w.after(begin+w.upTo(8*s), func() {
			late := w.machines[w.rng.IntN(staying)]
			for _, m := range w.machines {
				w.net.slow(late.id, m.id, 5*s, 700*ms)
			}
		})
		w.after(end, func() {
			w.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{}}, succeeded, func(a answer) {
				for _, n := range a.admin.Topology.Nodes {
					if n.ID > staying && !n.Replaced {
						w.admin(&kv.AdminRequest{Status: &kv.StatusQuery{Operators: true}}, succeeded, func(a answer) {
							w.violate("nodes leave", "", "node %d has not left after %d s; the operators are %+v",
								n.ID, (end-begin)/s, a.admin.Operators.Operators)
						})
						return
					}
				}
			})
		})
	}
	return c
}
