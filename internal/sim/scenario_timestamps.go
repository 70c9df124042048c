package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// ahead reads at timestamps that may not have been allocated yet, like a client with a bogus
// timestamp. The leader must serve a read only if it can prove that the oracle has passed its
// timestamp (rule D1).
func ahead(c *client, then func()) {
	w := c.w
	p := c.somePartition()
	at := c.s.Observed() + kv.MakeTimestamp(1+w.rng.Int64N(20), 0)
	end := func(*check.Op) { then() }
	if w.rng.IntN(3) == 0 {
		c.scan(w.span(p, "sid"), readOpts{at: at, past: true}, end)
		return
	}
	c.read([]kv.Key{w.key(p, "sid", c.someKey()), w.key(p, "sid", c.someKey())}, readOpts{at: at, past: true}, end)
}

// aheadOfTime mixes reads at unallocated timestamps with concurrent writes.
func aheadOfTime() *Scenario {
	c := base("ahead", "reads at timestamps that are not allocated yet, with concurrent writes")
	c.Load.Mix = []Share{{"ahead", 3}, {"sideband", 2}, {"txn", 1}}
	c.Load.Clients = 24
	c.Load.Think = 5 * ms
	c.Process.Transfer = 3 * time.Second
	c.Process.Crash = 6 * time.Second
	return c
}

// staleGrants restarts a node while timestamp requests of its previous incarnation are in flight.
// Support is short, so that both incarnations can become leaders.
func staleGrants() *Scenario {
	c := trapped("stalegrants", "timestamps that a node requested before a restart reach its next incarnation", Trap{"grants", 2500 * time.Millisecond})
	c.Load.Clients = 24
	c.Load.Keys = 3
	c.Load.Think = 3 * ms
	c.Load.Mix = []Share{{"register", 3}, {"txn", 2}, {"counter", 2}}
	c.Params = func(p *replication.Params) {
		p.HeartbeatInterval = 30 * time.Millisecond
		p.SupportDuration = 150 * time.Millisecond
		p.RaftTick = 20 * time.Millisecond
		p.ElectionTicks = 8
		p.HeartbeatTicks = 2
	}
	c.Duration = 30 * time.Second
	return c
}

// trapGrants restarts y twice, and makes each incarnation the partition's leader. The links to the
// oracle are so slow that the first incarnation's timestamp requests are answered while the second
// is waiting for its own.
func trapGrants(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	oracle, _ := w.leader(kv.SystemPartition)
	if oracle == nil {
		return
	}
	switch oracle.m.id { // y must not host the oracle
	case y:
		y, z = z, y
	case x:
	default:
		x, z = z, x
	}
	o := oracle.m.id
	const life, back = 600 * ms, 80 * ms
	w.transfer(id, z)
	w.machine(y).crash(5 * ms)
	w.net.slow(y, o, 3*life, life-back/2)
	w.net.slow(o, y, 3*life, back)
	lead := func(from ns) {
		for _, d := range []ns{190 * ms, 220 * ms, 260 * ms} {
			w.after(from+d, func() { w.transfer(id, y) })
		}
	}
	lead(0)
	w.after(life, func() { w.machine(y).crash(5 * ms) })
	for _, d := range []ns{60 * ms, 120 * ms, 170 * ms} {
		w.after(life+d, func() { w.transfer(id, z) })
	}
	lead(life)
}
