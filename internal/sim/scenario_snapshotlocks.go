package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// arriving has a replica apply Prepares while it receives a snapshot that no longer contains their
// locks.
func arriving() *Scenario {
	c := base("arriving", "replicas apply old Prepares while they receive a snapshot without those locks")
	c.Partitions = 3
	c.Node = smallLog
	c.Duration = 11 * time.Second
	c.Load.Mix = []Share{{"oneway", 1}}
	c.Load.Cross = 0.8
	c.Load.Keys = 10
	c.Load.Clients = 12
	c.Load.Think = 15 * ms
	c.Load.ValueBytes = 600
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Clients.Cancel = 1
	c.Process.Flush = 0
	c.Script.Act = func(w *World) {
		for _, at := range []ns{s / 2, 6 * s} {
			w.after(at, w.arrive)
		}
	}
	return c
}

// arrive stalls the engine of a follower, y, while it holds no locks. It then disconnects y during
// transactions whose Resolve requests are dropped. When y reconnects, the log that it needs has
// been truncated and all locks are resolved, but some records remain because another participant
// does not confirm. y applies its committed entries only after the snapshot has arrived. It does
// not crash, because a replica that is replaying its log accepts no snapshot (rule X7).
func (w *World) arrive() {
	id := w.traps.partitions[1]
	x, _ := w.leader(id)
	if x == nil {
		return
	}
	y := w.machines[(int(x.m.id)+w.rng.IntN(len(w.machines)-1))%len(w.machines)]
	const rest, open, busy, away, slow = 100 * ms, 50 * ms, 1700 * ms, 2200 * ms, 400 * ms
	f := &w.traps.calls.forgetting
	f.idle = [2]ns{w.now, w.now + rest}
	for _, p := range append([]kv.PartitionID{kv.SystemPartition}, w.traps.partitions...) {
		w.transfer(p, x.m.id) // a partition led by y would stall with it
	}
	w.after(rest, func() {
		f.deaf = id
		y.disk.applies = w.now + open + away + slow
		f.idle = [2]ns{w.now + busy, w.now + away + s}
	})
	w.after(rest+open, func() {
		f.deaf = w.traps.partitions[2]
		for _, o := range w.machines {
			w.net.cutBoth(y.id, o.id, away, false)
		}
	})
	w.after(rest+away+s, func() {
		f.deaf = 0
		if p, _ := w.leader(id); p != nil {
			w.compare(p, id, checkMax)
		}
	})
}
