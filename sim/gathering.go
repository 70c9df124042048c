package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// usage is how much a loop has to do.
type usage struct {
	requests int // since it was last measured
	at       kv.Instant
	share    int // in thousandths, smoothed
}

// measure tells the node now and then how much it uses, as its host does.
func (l *eventLoop) measure(now kv.Instant) {
	const every = kv.Instant(500 * time.Millisecond)
	u, capacity := &l.usage, l.p.w.cfg.Capacity
	if capacity == 0 || now-u.at < every {
		return
	}
	latest := min(1000, 1000*u.requests*int(time.Second)/(capacity*int(now-u.at)))
	u.share += (latest - u.share) / 4
	u.requests, u.at = 0, now
	l.node.InUse(now, latest)
}

// gathering is a cluster with a round trip of a millisecond between any two nodes. At first one node could not serve all clients, later it
// can.
func gathering() *Scenario {
	c := base("gathering", "leaders go to the oracle's node while it has room, and clients go on")
	c.Partitions, c.HashPartitions = 6, 2
	c.Load.Clients, c.Load.Think = 40, 10*ms
	c.Network.DelayMin, c.Network.DelayMax = 500*us, 600*us
	c.Clients = ClientFaults{}
	c.Load.Mix = append(c.Load.Mix, Share{"hash", 4})
	c.Capacity = 800
	c.Script.Act = func(w *World) {
		w.after(12*s, func() {
			w.hasRoom()
			w.cfg.Capacity = 100_000
			w.net.faults.Spike = 0 // a late message can undo a transfer, and the next one waits for long
		})
		w.after(24*s, w.gathered)
	}
	c.Duration = 25 * time.Second
	return c
}

// hasRoom fails if the oracle's node has got more leaders than it has time for, or none. Clients that are answered sooner ask
// more, so it may be somewhat busier than it should, for a while.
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
	if share := p.loops[0].usage.share; share > busyMax || leads == 0 {
		w.violate("leaders gather where there is room", "", "the oracle's node leads %d partitions and is in use to %d thousandths", leads, share)
	}
}

// gathered fails if a partition is led elsewhere than the core.
func (w *World) gathered() {
	p, _ := w.leader(kv.SystemPartition)
	for _, id := range w.traps.partitions {
		if l, _ := w.leader(id); l != nil && p != nil && l != p {
			w.violate("leaders gather where there is room", "", "partition %d is led by node %d, the core by node %d, which has time for all", id, l.m.id, p.m.id)
		}
	}
}
