package sim

import "time"

// zones founds a cluster on zones of 3, 1 and 1 nodes, where the founders' five voters of the core
// have a majority in the large zone. Later that zone fails, and writes must go on (rule Z3).
func zones() *Scenario {
	const settled, outage = 25 * s, 8 * s
	c := stage("zones", "the largest of three zones fails", 4*time.Second, nil)
	c.Nodes = 5
	c.Zones = "aaabc"
	c.Partitions = 4
	c.Load.Think = 100 * ms
	c.Duration = time.Duration(settled + outage + 2*s)
	c.Script.Act = func(w *World) {
		w.after(settled, func() {
			for _, m := range w.machines[:3] {
				m.crash(outage)
			}
		})
	}
	return c
}
