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
	c.Nodes, c.Founders, c.joined, c.Capacity = 9, staying, true, 1
	c.Partitions, c.HashPartitions = 3, 12
	c.Load.Mix, c.Load.Clients, c.Load.Think, c.Load.Anywhere = []Share{{"counter", 1}}, 4, 200*ms, 0.5
	c.Disk.ApplyMax, c.Disk.FlushTime, c.Process.Flush = 100*ms, 200*ms, 0
	c.Network, c.Clients = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}, ClientFaults{}
	c.configure(func(n *node.Config) { n.Core.PartitionBytes = -1 })
	c.Duration = time.Duration(end + s)
	c.Script.Act = func(w *World) {
		succeeded := func(a answer) bool { return a.err == nil }
		w.after(begin, func() {
			for _, m := range w.machines[staying:] {
				w.admin(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: m.id, Duty: kv.DutyLeaving}}, succeeded, func(answer) {})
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
							w.violate("nodes leave", "", "node %d has not left after %d s; the operators are %+v", n.ID, (end-begin)/s, a.admin.Operators.Operators)
						})
						return
					}
				}
			})
		})
	}
	return c
}
