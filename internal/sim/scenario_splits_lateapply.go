package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// splitBehind makes a leader the last replica to apply its own split entry, while it keeps its
// lease.
func splitBehind() *Scenario {
	c := splitting("split-behind", "the new partition accepts writes before the old leader has applied the split entry", trapped("", "", Trap{}))
	c.Process.Split = time.Hour
	c.Duration = 24 * time.Second
	c.Load.Clients = 1
	c.Load.Mix = []Share{{"reader", 1}}
	c.Load.Think = 200 * ms
	c.Load.CopyTimeout = 30 * s
	c.Network.Spike = 0
	c.Network.Break = 0
	c.Network.Drop = 0
	c.Script.Act = func(w *World) {
		for at := 6 * s; at < ns(c.Duration)-3*s; at += 5 * s {
			w.after(at, func() {
				c := newClient(w, 2000+int(at/s), w.rng.Uint64())
				c.refresh("", 0, func(*kv.Error) { c.splitBehind(w.key(0, "hot", 0)) })
			})
		}
	}
	return c
}

// splitBehind splits off a key while its leader can neither apply entries nor reach the oracle. One
// read reaches that leader before the split and waits for a timestamp. A second read arrives after
// a write in the new partition.
func (c *client) splitBehind(key kv.Key) {
	w := c.w
	old, ok := c.s.Map.Find(key, false)
	oracle, _ := w.leader(kv.SystemPartition)
	if !ok || oracle == nil {
		return
	}
	x := w.machine(oracle.m.id%3 + 1).alive()
	w.transfer(old.Descriptor.Partition, x.m.id)
	w.after(300*ms, func() {
		x.applier.stalled = w.now + 3*s
		x.pauses.drawsLost = w.now + s
		c.read([]kv.Key{key, key.Next()}, readOpts{node: x.m.id, timeout: 4 * s}, func(*check.Op) {})
	})
	w.after(320*ms, func() { w.splitAt(w.spaces.ranges, w.spaces.ranges.UserKey(key)) })
	w.after(s, func() {
		writer := newClient(w, c.id+1000, w.rng.Uint64())
		all, _ := oracle.applier.engine.Replicas()
		for i := range all {
			writer.s.Map.LearnDescriptor(&all[i].Descriptor) // earlier than a real client could
		}
		writer.s.Observe(oracle.observed())
		writer.commit(change{writes: []kv.Write{{Kind: kv.WritePut, Key: key, Value: w.value()}}, timeout: 4 * s},
			func(*check.Op) {
				c.ask(x.m.id, key, 4*s, func(*check.Op) {})
			})
	})
}
