package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// followers mixes follower reads with many kinds of transactions.
func followers() *Scenario {
	c := crossing("followers", "follower reads at past timestamps, with many kinds of transactions",
		Share{"stale", 8}, Share{"append", 2}, Share{"transfer", 3}, Share{"twins", 2}, Share{"txn", 2},
		Share{"bank", 2}, Share{"register", 2}, Share{"counter", 1})
	c.LoopsMax = 2
	c.Load.Anywhere = 0
	c.Links.Slow = 3 * time.Second
	return c
}

// closing reads keys at any replica, at the timestamp of a commit that has just written them.
func closing() *Scenario {
	c := base("closing", "follower reads at the timestamp of a write that has just committed")
	c.Load.Clients = 24
	c.Load.Keys = 6
	c.Load.Think = 5 * ms
	c.Load.Mix = []Share{{"follow", 3}, {"writer", 1}, {"stale", 2}}
	c.Process.Transfer = 4 * time.Second
	c.Process.Crash = 8 * time.Second
	c.Disk.ApplyMax = 10 * ms
	c.Links.Slow = 2 * time.Second
	return c
}

// deaf has stale leaders continue to close timestamps.
func deaf() *Scenario {
	c := trapped("deaf", "a leader that has been replaced without noticing continues to close timestamps for follower reads", Trap{"deaf", 4500 * time.Millisecond})
	c.Load.Clients = 16
	c.Load.Keys = 4
	c.Load.Think = 4 * ms
	c.Load.Mix = []Share{{"follow", 4}, {"stale", 1}, {"writer", 1}}
	c.Params = func(p *replication.Params) { p.ElectionTicks = 50 } // stale leaders last longer
	c.Duration = 40 * time.Second
	return c
}

// trapDeaf replaces the sleeping leader x with y, without x noticing. z hosts the oracle, and
// receives x's messages promptly but y's messages late.
func trapDeaf(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	o, _ := w.leader(kv.SystemPartition)
	switch {
	case o == nil:
		return
	case o.m.id == y:
		y, z = z, y
	case o.m.id == x:
		w.transfer(kv.SystemPartition, z)
		return
	}
	const asleep = 250 * ms // time without writes, so that the group sleeps
	w.traps.hold = w.now + asleep + 700*ms
	w.traps.avoid = x
	w.traps.avoidUntil = w.now + asleep + 3*s
	w.after(asleep, func() {
		w.silence(id, x, 3*s) // only this group, because x must find the oracle
		w.net.cutBoth(x, y, 3*s, false)
		w.net.cutBoth(x, z, 700*ms, false)
		w.tellLate(id, y, z, w.now+1500*ms)
	})
}

// tellLate delays messages from y to z as soon as y leads. If z was elected instead, it transfers
// the leadership to y.
func (w *World) tellLate(id kv.PartitionID, y, z kv.NodeID, until ns) {
	p := w.machine(y).alive()
	if p == nil || w.now >= until {
		return
	}
	if _, lease, _ := p.lease(id); lease != 0 {
		w.net.slow(y, z, 2*s, 100*ms) // less than the timeout of a timestamp request
		return
	}
	if l, _ := w.leader(id); l != nil && l.m.id == z {
		w.transfer(id, y)
	}
	w.after(10*ms, func() { w.tellLate(id, y, z, until) })
}

// lastWords delivers a leader's last closed timestamp after its successor's first.
func lastWords() *Scenario {
	c := trapped("lastwords", "a former leader's closed timestamps arrive late",
		Trap{"lastwords", 2500 * time.Millisecond})
	c.Load.Clients = 16
	c.Load.Keys = 4
	c.Load.Think = 4 * ms
	c.Load.Mix = []Share{{"follow", 4}, {"stale", 1}, {"writer", 1}}
	c.Duration = 20 * time.Second
	return c
}

// trapLastWords makes x, which hosts the oracle, transfer its leadership to y. z learns of the new
// term, then receives x's earlier closed timestamps, and only then x's last entries.
func trapLastWords(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	w.transfer(kv.SystemPartition, x)
	w.after(200*ms+w.upTo(200*ms), func() { // timestamps are closed at this interval
		w.net.slow(x, z, s, 250*ms)
		w.net.slow(y, z, s, 150*ms)
		w.after(300*ms, func() { w.transfer(id, y) })
	})
}
