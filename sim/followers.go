package sim

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/sim/check"
)

// This file holds the workloads for follower reads. Their results are checked like any other read
// at a timestamp, regardless of the replica that served them.

// pastMax is the maximum staleness of a historical read.
const pastMax = 700 * ms

// staleKinds maps each workload to the kinds of keys that it writes, so that stale reads can target
// them.
var staleKinds = map[string][]string{
	"register": {"reg"}, "counter": {"sum"}, "txn": {"txn"}, "writer": {"hot"}, "set": {"set"}, "stock": {"stk"},
	"transfer": {"bal"}, "twins": {"twa", "twb", "twc", "twd"}, "handover": {"hoa", "hob"}, "cycle": {"rin", "rio"}, "append": {"lst"},
}

// anyNode picks a random node.
func (c *client) anyNode() kv.NodeID { return kv.NodeID(c.w.rng.IntN(len(c.w.machines)) + 1) }

// someKind picks a kind of key that another workload of the scenario uses.
func (c *client) someKind() string {
	var all []string
	for _, s := range c.w.cfg.Load.Mix {
		all = append(all, staleKinds[s.Name]...)
	}
	return all[c.w.rng.IntN(len(all))]
}

// ago picks the client's observed timestamp, or a timestamp up to pastMax earlier.
func (c *client) ago() kv.Timestamp {
	heard := c.s.Observed()
	if c.w.rng.IntN(3) == 0 {
		return heard
	}
	millis := heard.UnixMillis() - c.w.upTo(pastMax)/ms
	return kv.MakeTimestamp(max(millis, 1), heard.Counter())
}

// staleOpts returns options for a read at a random node, with either an exact past timestamp or a
// staleness bound.
func (c *client) staleOpts() readOpts {
	o := readOpts{past: true, node: c.anyNode()}
	if c.w.rng.IntN(2) == 0 {
		o.at, o.stale.Follower = c.ago(), true
	} else {
		o.stale.NotBefore = c.ago()
	}
	return o
}

// stale reads or scans keys of any partitions at a past timestamp.
func stale(c *client, then func()) {
	w := c.w
	end := func(*check.Op) { then() }
	if c.s.Observed() == 0 {
		c.read([]kv.Key{w.key(0, "reg", 0)}, readOpts{}, end)
		return
	}
	kind := c.someKind()
	if w.rng.IntN(4) == 0 {
		span := w.span(c.somePartition(), kind)
		if w.rng.IntN(4) == 0 {
			span = kv.Span{Start: w.key(0, "a", 0), End: w.key(w.cfg.Partitions-1, "z", 999)}
		}
		c.scan(span, c.staleOpts(), end)
		return
	}
	var keys []kv.Key
	used := map[string]bool{}
	for range 1 + w.rng.IntN(4) {
		k := w.turn(kind, c.somePartition(), c.someKey())
		if !used[string(k)] {
			used[string(k)] = true
			keys = append(keys, k)
		}
	}
	c.readAll(keys, c.staleOpts(), end)
}

// staleScan scans one partition at a past timestamp.
func staleScan(c *client, then func()) {
	if c.s.Observed() == 0 {
		stale(c, then)
		return
	}
	c.scan(c.w.span(c.somePartition(), c.someKind()), c.staleOpts(), func(*check.Op) { then() })
}

// follow writes a key, and reads it at once at the timestamp of the write, from any node.
func follow(c *client, then func()) {
	w := c.w
	k := w.key(c.somePartition(), "hot", c.someKey())
	to := c.anyNode()
	if w.now < w.traps.avoidUntil && to == w.traps.avoid {
		to = to%kv.NodeID(len(w.machines)) + 1
	}
	if w.now < w.traps.hold {
		w.after(5*ms, then)
		return
	}
	c.commit(change{writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}, node: to}, func(o *check.Op) {
		if o.Result != check.Done {
			then()
			return
		}
		c.readAll([]kv.Key{k}, readOpts{at: o.Timestamp, past: true, node: c.anyNode(), stale: kv.Stale{Follower: true}}, func(*check.Op) { then() })
	})
}

// followed counts the reads that followers served, and checks the staleness bound.
func (w *World) followed(o readOpts, r *kv.Response) {
	if r.Term == 0 && r.Timestamp != 0 {
		w.hist.counts["read of a follower"]++
	}
	if r.Timestamp < o.stale.NotBefore {
		w.violate("not before", "", "a read with the staleness bound %d was served at %d", uint64(o.stale.NotBefore), uint64(r.Timestamp))
	}
}

// next returns the options for the remaining requests of a read, once its timestamp is known.
func (o readOpts) next(c *client, at kv.Timestamp) readOpts {
	o.at, o.node = at, 0
	if o.stale != (kv.Stale{}) {
		o.node, o.stale = c.anyNode(), kv.Stale{Follower: true}
	}
	return o
}

// followers mixes follower reads with many kinds of transactions.
func followers() *Scenario {
	c := crossing("followers", "follower reads at past timestamps, with many kinds of transactions",
		Share{"stale", 8}, Share{"append", 2}, Share{"transfer", 3}, Share{"twins", 2}, Share{"txn", 2}, Share{"bank", 2}, Share{"register", 2}, Share{"counter", 1})
	c.LoopsMax = 2
	c.Load.Anywhere = 0
	c.Links.Slow = 3 * time.Second
	return c
}

// closing reads keys at any replica, at the timestamp of a commit that has just written them.
func closing() *Scenario {
	c := base("closing", "writes that are read at once, at their own timestamps, by any replica")
	c.Load.Clients, c.Load.Keys, c.Load.Think = 24, 6, 5*ms
	c.Load.Mix = []Share{{"follow", 3}, {"writer", 1}, {"stale", 2}}
	c.Process.Transfer, c.Process.Crash = 4*time.Second, 8*time.Second
	c.Disk.ApplyMax = 10 * ms
	c.Links.Slow = 2 * time.Second
	return c
}

// deaf has stale leaders continue to close timestamps.
func deaf() *Scenario {
	c := trapped("deaf", "a stale leader continues to request and close timestamps", Trap{"deaf", 4500 * time.Millisecond})
	c.Load.Clients, c.Load.Keys, c.Load.Think = 16, 4, 4*ms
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
	w.traps.avoid, w.traps.avoidUntil = x, w.now+asleep+3*s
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
	c := trapped("lastwords", "a former leader's closed timestamps arrive late", Trap{"lastwords", 2500 * time.Millisecond})
	c.Load.Clients, c.Load.Keys, c.Load.Think = 16, 4, 4*ms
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
