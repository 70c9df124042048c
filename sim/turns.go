package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/sim/check"
)

// turnScenarios cover commits that take turns at a node that leads all their partitions (rule F9).
func turnScenarios() []*Scenario {
	calm := liveRivals()
	calm.Name, calm.About = "live-turns", "additions to five hot keys on one node, of which none aborts or starves"
	calm.Nodes, calm.Partitions, calm.Duration, calm.Limits.Wait = 1, 5, 2*time.Second, 50*time.Millisecond
	calm.Load.Mix, calm.Load.Clients, calm.Load.Think = []Share{{"hot", 1}}, 16, ms

	faulty := twoPhase("outcomes")
	faulty.Name, faulty.About = "turns", "additions to hot keys, while their leaders are colocated, separated and crashed"
	faulty.Load.Mix, faulty.Load.Keys = []Share{{"hot", 2}, {"twins", 1}}, 1
	faulty.Traps = append(faulty.Traps, heldStages, gathers)
	return []*Scenario{calm, faulty}
}

// addToHotKeys adds to one key in each of two partitions, or rarely in all of them. Under Limits.Wait
// there are no faults, so the commit must succeed within that time.
func addToHotKeys(c *client, then func()) {
	w := c.w
	partitions := w.rng.Perm(w.cfg.Partitions)
	if w.rng.IntN(200) > 0 {
		partitions = partitions[:min(2, len(partitions))]
	}
	x := change{age: c.age()}
	var keys []kv.Key
	for _, p := range partitions {
		keys = append(keys, w.key(p, "hot", 0))
		x.writes = append(x.writes, kv.Write{Kind: kv.WriteAdd, Key: keys[len(keys)-1], Delta: 1})
	}
	if _, located := c.byPartition(keys); !located || w.rng.IntN(8) == 0 {
		c.readAll(keys, readOpts{}, func(*check.Op) { then() })
		return
	}
	began, limit := w.now, ns(w.cfg.Limits.Wait)
	c.commit(x, func(o *check.Op) {
		if took := w.now - began; limit != 0 && (o.Result != check.Done || took > limit) {
			w.violate("commits take turns", string(keys[0]), "without any fault, %s ended after %d ms", o, took/ms)
		}
		then()
	})
}
