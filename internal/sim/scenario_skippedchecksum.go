package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// carried compares replicas while one of them skips the checksum command by receiving a snapshot.
func carried() *Scenario {
	c := base("carried", "replicas are compared while one of them receives a snapshot instead of the checksum command")
	c.Load.ValueBytes = 600
	c.Load.Clients = 16
	c.Load.Think = 8 * ms
	c.Node = smallLog
	c.Process.Flush = 200 * time.Millisecond
	c.Traps = []Trap{{"carry", 16 * time.Second}}
	c.Duration = 40 * time.Second
	c.Network.Drop = 0 // a comparison would wait for a silently dropped checksum
	return c
}

// trapCarry drops all of y's messages except heartbeats until the log that y needs has been
// truncated, and starts a comparison of the replicas in the meantime.
func trapCarry(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	d := 1500*ms + w.upTo(s)
	w.traps.carrying = max(w.traps.carrying, w.now+d)
	for _, o := range []kv.NodeID{x, z} {
		w.net.breakStreams(o, y)
		w.net.cutBoth(o, y, d, true)
	}
	w.after(w.upTo(200*ms), func() {
		if p, _ := w.leader(id); p != nil {
			w.compare(p, id, d+checkMax)
		}
	})
}

// checkMax is how long a comparison may take once its messages get through.
const checkMax = 5 * s

// compare asks a leader to compare the replicas of a partition. They must be equal, and the
// response must arrive within the given time.
func (w *World) compare(p *process, id kv.PartitionID, within ns) {
	told := false
	p.admin(&kv.AdminRequest{Check: &kv.CheckQuery{Partition: id}}, func(a answer) {
		told = true
		if a.admin != nil && a.admin.Check != nil {
			w.hist.counts["check"]++
			w.sumsEqual(id, a.admin.Check)
		}
	})
	w.endsWithin(p, id, within, &told)
}

// endsWithin reports a violation if a comparison misses its deadline. The deadline is extended
// while trapCarry keeps links cut.
func (w *World) endsWithin(p *process, id kv.PartitionID, within ns, told *bool) {
	w.after(within, func() {
		switch {
		case *told || p.dead || p.w.now < p.at(id).stillUntil():
		case w.now < w.traps.carrying+checkMax:
			w.endsWithin(p, id, w.traps.carrying+checkMax-w.now, told)
		default:
			w.violate("checks end", "", "node %d has not compared the replicas of partition %d within %d ms", p.m.id, id, within/ms)
		}
	})
}

// sumsEqual reports a violation if two replicas have different checksums. It returns whether all
// replicas that are expected to respond have done so.
func (w *World) sumsEqual(id kv.PartitionID, x *kv.CheckAnswer) (whole bool) {
	whole = true
	for i, d := range x.Digests {
		whole = whole && (!d.Missing || w.traps.flipped[d.Node] && !w.replaces(d.Node))
		if o := x.Digests[0]; i > 0 && !d.Missing && !o.Missing && (d.Hash != o.Hash || d.Versions != o.Versions) {
			w.violate("replicas equal", "", "partition %d at index %d: %+v", id, x.Index, x.Digests)
		}
	}
	return whole
}

// replaces reports whether a live machine was restored from an older disk image. Such a node must
// detect its lost data, so that its replicas are replaced.
func (w *World) replaces(n kv.NodeID) bool {
	return w.hist.counts["older image"] > 0 && !w.machine(n).dead
}
