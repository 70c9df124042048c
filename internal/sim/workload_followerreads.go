package sim

import (
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file holds the workloads for follower reads. Their results are checked like any other read
// at a timestamp, regardless of the replica that served them.

// pastMax is the maximum staleness of a historical read.
const pastMax = 700 * ms

// staleKinds maps each workload to the kinds of keys that it writes, so that stale reads can target
// them.
var staleKinds = map[string][]string{
	"register": {"reg"}, "counter": {"sum"}, "txn": {"txn"}, "writer": {"hot"}, "set": {"set"}, "stock": {"stk"},
	"transfer": {"bal"}, "twins": {"twa", "twb", "twc", "twd"}, "handover": {"hoa", "hob"},
	"cycle": {"rin", "rio"}, "append": {"lst"}, "expiring": {"exp", "exn"}, "publish": {"log"},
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
		o.at = c.ago()
		o.stale.Follower = true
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
		c.readAll([]kv.Key{k},
			readOpts{at: o.Timestamp, past: true, node: c.anyNode(), stale: kv.Stale{Follower: true}},
			func(*check.Op) { then() })
	})
}

// followed counts the reads that followers served, and checks the staleness bound.
func (w *World) followed(o readOpts, r *kv.Response) {
	if r.Term == 0 && r.Timestamp != 0 {
		w.hist.counts["read of a follower"]++
	}
	if r.Timestamp < o.stale.NotBefore {
		w.violate("not before", "", "a read with the staleness bound %d was served at %d",
			uint64(o.stale.NotBefore), uint64(r.Timestamp))
	}
}

// next returns the options for the remaining requests of a read, once its timestamp is known.
func (o readOpts) next(c *client, at kv.Timestamp) readOpts {
	o.at = at
	o.node = 0
	if o.stale != (kv.Stale{}) {
		o.node = c.anyNode()
		o.stale = kv.Stale{Follower: true}
	}
	return o
}
