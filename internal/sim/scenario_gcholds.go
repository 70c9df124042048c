package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file tests snapshots that stay open for longer than the retention (rule J4). The wall
// clocks and cluster time run at ten times their speed, so a retention of ten minutes lasts one
// minute.

// The timing of GC holds on the client's clock, as in package internal/router.
const (
	holdAfter = 8 * s // delay before the first hold
	holdEvery = 5 * s
	// A snapshot counts as held if its first hold is acknowledged within holdLate, and later
	// acknowledgments are at most holdGapMax apart. The cluster tolerates longer delays.
	holdLate   = 30 * s
	holdGapMax = 20 * s
)

// holdMax is the maximum age of a held snapshot, in cluster time.
const holdMax = 30 * time.Minute

// snapshot is a client's open read snapshot.
type snapshot struct {
	c        *client
	keys     []kv.Key
	at       kv.Timestamp
	seen     []check.Seen
	opened   ns
	answered ns   // when the last hold was acknowledged, or 0
	renewed  bool // every renewal was in time
	asking   bool
	lapses   ns // when the client stops renewing
	closes   ns
	closed   bool
}

// hold opens a snapshot of keys that other clients write, and reads it repeatedly.
func hold(c *client, then func()) {
	w := c.w
	p, i := c.somePartition(), c.someKey()
	keys := []kv.Key{w.key(p, "reg", i), w.key(p, "reg", (i+1)%w.cfg.Load.Keys)}
	c.read(keys, readOpts{node: c.somewhere()}, func(o *check.Op) {
		if o.Result != check.Done {
			then()
			return
		}
		x := &snapshot{c: c, keys: keys, at: o.Timestamp, seen: slices.Clone(o.Reads), opened: w.now, renewed: true}
		x.closes = min(w.now+w.between(30*s, 200*s), w.phase.endOf)
		x.lapses = x.closes
		if w.rng.IntN(2) == 0 {
			x.lapses = w.now + w.upTo(x.closes-w.now)
		}
		w.after(holdAfter, x.renew)
		x.read(then)
	})
}

// renew periodically sends the snapshot's GC hold to the core.
func (x *snapshot) renew() {
	w := x.c.w
	if x.closed || w.now >= x.lapses {
		return
	}
	every := holdEvery
	if len(w.hist.expiring.Shifts) > 0 {
		// Frequent renewals would nearly always repair a hold that a clock step has expired.
		every *= 3
	}
	w.after(every, x.renew)
	if x.asking {
		return
	}
	x.asking = true
	w.admin(&kv.AdminRequest{Hold: &kv.Hold{Timestamp: x.at}},
		func(a answer) bool { return a.err == nil }, func(a answer) {
			x.asking = false
			x.renewed = x.held()
			x.answered = w.now
			if oldest := a.admin.Hold.Oldest; x.renewed && !x.closed && oldest > x.at {
				w.violate("held snapshots", "", "a hold at %d was rejected: the oldest retained timestamp is %d", uint64(x.at), uint64(oldest))
			}
		})
}

// held reports whether the cluster must retain the snapshot's versions.
func (x *snapshot) held() bool {
	w := x.c.w
	last := x.answered + holdGapMax
	if x.answered == 0 {
		last = x.opened + holdLate
	}
	var now kv.Timestamp
	for _, c := range w.clients {
		now = max(now, c.s.Observed())
	}
	const margin = 2 * time.Minute // observed timestamps lag behind cluster time
	age := time.Duration(now.UnixMillis()-x.at.UnixMillis()) * time.Millisecond
	return x.renewed && w.now <= last && age < holdMax-margin
}

// read reads the snapshot until it is closed.
func (x *snapshot) read(then func()) {
	w := x.c.w
	w.after(w.upTo(12*s), func() {
		if w.now >= x.closes || w.phase.stopped {
			x.closed = true
			then()
			return
		}
		op := w.begin(x.c, check.Read)
		op.Past = true
		req := kv.Request{Read: &kv.Read{Keys: x.keys, Timestamp: x.at}}
		x.c.do(routing.Op{Key: x.keys[0], Request: req},
			&clientCall{node: x.c.somewhere(), done: func(r *kv.Response, err *kv.Error) {
				if err == nil {
					op.Timestamp = r.Timestamp
					op.Reads = seen(x.keys, r)
				}
				w.end(op, err == nil, err)
				x.judge(op, err)
				x.read(then)
			}}, x.c.timeout(0))
	})
}

// judge checks the result of reading the snapshot again.
func (x *snapshot) judge(op *check.Op, err *kv.Error) {
	w := x.c.w
	switch {
	case err == nil && !slices.Equal(op.Reads, x.seen):
		w.violate("held snapshots", string(x.keys[0]), "the snapshot at %d was %s, and is %s %d s later",
			uint64(x.at), x.seen, op.Reads, (w.now-x.opened)/s)
	case err == nil && w.now-x.opened > 70*s:
		w.hist.counts["snapshot read after the retention"]++
	case err != nil && err.Kind == kv.TooOld && x.held():
		w.violate("held snapshots", string(x.keys[0]), "the snapshot at %d has been held for %d s and was renewed %d ms ago, but a read failed: %s",
			uint64(x.at), (w.now-x.opened)/s, (w.now-x.answered)/ms, err.Message)
	case err != nil && err.Kind == kv.TooOld && err.Oldest <= x.at:
		w.violate("held snapshots", string(x.keys[0]), "a read at %d was rejected as too old, but the oldest readable timestamp is %d", uint64(x.at), uint64(err.Oldest))
	case err != nil && err.Kind == kv.TooOld:
		w.hist.counts["snapshot lost"]++
	}
}

// held tests GC holds while the leaders of the core and of the partitions change.
func held() *Scenario {
	c := base("held", "read snapshots that are open for longer than the retention, some with GC holds, while the core's leader changes")
	c.Load.Clients = 10
	c.Load.Think = 250 * ms
	c.Load.Mix = []Share{{"hold", 2}, {"register", 8}}
	c.Node = func(n *node.Config) {
		n.Retention = kv.RetentionMin
		n.RetainInterval = 2 * time.Second
		n.Core.HoldMax = holdMax
	}
	c.configure(skipTime)
	c.Process.Crash = 25 * time.Second
	c.Process.DownMax = 6 * time.Second
	c.Script.Act = func(w *World) {
		w.hurry(1 << 60)
		w.every(4*time.Second, w.phase.endOf, func() {
			w.transfer(w.traps.partitions[w.rng.IntN(len(w.traps.partitions))],
				kv.NodeID(1+w.rng.IntN(len(w.machines))))
		})
		w.every(70*time.Second, w.phase.endOf, func() {
			w.transfer(kv.SystemPartition, kv.NodeID(1+w.rng.IntN(len(w.machines))))
		})
	}
	c.Duration = 300 * time.Second
	return c
}
