package sim

import (
	"cmp"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// mergeScripts returns the cases that random faults rarely produce. Each merges the last two of four
// partitions.
func mergeScripts() []*Scenario {
	unflushed := scriptedMerge("merge-unflushed", "a node that crashes when a merge commits", (*mergeScript).crash)
	unflushed.Disk.FlushTime = 300 * ms
	// With five replicas, a leader and a follower can stay frozen while the merged partition has a majority.
	behind := scriptedMerge("merge-behind", "reads at frozen replicas after the merged partition has accepted a write", (*mergeScript).stayBehind)
	behind.Nodes = 5
	behind.configure(func(n *node.Config) { n.Replicas = 5 })
	thresholds := scriptedMerge("merge-thresholds", "a read of a version that one of the merged partitions has collected", (*mergeScript).collect)
	thresholds.Duration = 30 * time.Second
	thresholds.configure(horizon().Node)
	awaited := scriptedMerge("merge-awaited", "a Resolve, a Stage and an outcome query that are repeated after a merge", (*mergeScript).await)
	awaited.configure(func(n *node.Config) { n.Partition.Commit = partition.Parallel })
	return []*Scenario{unflushed, behind, thresholds, awaited, scriptedMerge("merge-lagging", "a replica that learns late that its partition is frozen for a merge", (*mergeScript).lag)}
}

// mergeScript is the state of a script. At its start, one node leads all four partitions.
type mergeScript struct {
	*merging
	old           *client   // has the map from before the merge
	leader, other kv.NodeID // neither leads the core
}

func scriptedMerge(name, about string, play func(*mergeScript)) *Scenario {
	c := base(name, about)
	c.Partitions = 4
	c.Duration = 10 * time.Second
	c.Process.Split = 1000 * time.Hour
	c.Process.Flush = 0
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Clients = ClientFaults{}
	c.Load.Clients = 1
	c.Load.Mix = []Share{{"reader", 1}}
	c.Load.Think = 500 * ms
	c.configure(func(n *node.Config) { n.Core.LeaderMovesMax = -1 })
	c.Script.Act = func(w *World) {
		core, _ := w.leader(kv.SystemPartition)
		x := &mergeScript{
			merging: followMerges(w, 0), old: newClient(w, 2000, w.rng.Uint64()),
			leader: core.m.id%3 + 1, other: (core.m.id+1)%3 + 1,
		}
		for _, id := range w.traps.partitions {
			w.transfer(id, x.leader)
		}
		w.after(s, func() { x.old.refresh("", 0, func(*kv.Error) { play(x) }) })
		w.after(w.phase.endOf-w.now-ms, func() { x.require(len(x.gone) == 2, "the merge") })
	}
	return c
}

// replicasOf returns the number of replicas that a scenario's nodes are configured with.
func replicasOf(c *Scenario) int {
	var n node.Config
	if c.Node != nil {
		c.Node(&n)
	}
	return cmp.Or(n.Replicas, 3)
}

func (x *mergeScript) require(happened bool, what string) {
	if !happened {
		x.w.violate("the script plays", "", "%s did not happen", what)
	}
}

func (x *mergeScript) merge() {
	k := x.w.spaces.ranges
	upper, _ := x.old.s.Map.Find(x.w.key(3, "reg", 0), false)
	x.w.askCore(&kv.AdminRequest{Split: &kv.Split{Keyspace: k.Name, MergeAt: k.UserKey(upper.Descriptor.Span.Start)}})
}

// put has a new client write register n of the given partitions, of which the first is the anchor.
func (x *mergeScript) put(n int, timeout ns, then func(*check.Op), partitions ...int) {
	w := x.w
	q := change{timeout: timeout, forget: true}
	for _, p := range partitions {
		q.writes = append(q.writes, kv.Write{Kind: kv.WritePut, Key: w.key(p, "reg", n), Value: w.value()})
	}
	c := newClient(w, 3000+int(w.now/ms), w.rng.Uint64())
	c.refresh("", 0, func(*kv.Error) {
		q.age = c.age()
		c.commit(q, then)
	})
}

func ignoreOp(*check.Op) {}

func (x *mergeScript) lag() {
	x.w.net.cut(x.leader, x.other, s, true)
	x.put(0, s, func(*check.Op) { x.merge() }, 3)
}

func (x *mergeScript) crash() {
	x.filter = func(m *node.Message) bool {
		if m.Order != nil && m.Order.Convert != nil {
			x.filter = nil
			x.w.after(0, func() { x.w.machine(x.other).crash(s) })
		}
		return false
	}
	x.merge()
}

func (x *mergeScript) stayBehind() {
	w, key := x.w, x.w.key(3, "reg", 0)
	for _, m := range w.machines {
		x.deaf[m.id] = w.now + s
	}
	x.deaf[x.leader] = w.phase.endOf
	x.deaf[x.other] = w.phase.endOf
	x.merge()
	w.after(500*ms, func() { w.transfer(x.first+3, x.other) })
	w.after(3*s, func() {
		x.put(0, 3*s, func(o *check.Op) {
			x.require(o.Result == check.Done, "the write")
			x.old.ask(x.other, key, s, ignoreOp)
			w.after(1500*ms, func() { // even an idle leader has closed the timestamp by now
				x.old.readAll([]kv.Key{key},
					readOpts{at: o.Timestamp, past: true, node: x.leader, stale: kv.Stale{Follower: true}}, ignoreOp)
			})
		}, 3)
	})
}

func (x *mergeScript) collect() {
	w := x.w
	x.put(0, s, func(first *check.Op) {
		x.put(0, s, ignoreOp, 3)
		for _, m := range w.machines {
			w.after(s, func() { m.clock.wall += 30 * 60 * s })
		}
		w.after(24*s, func() {
			r, _ := w.machine(x.leader).alive().applier.engine.Replica(x.first + 3)
			x.require(r.GC > first.Timestamp, "the garbage collection")
			x.merge()
		})
		w.after(25*s, func() {
			x.old.read([]kv.Key{w.key(3, "reg", 0)}, readOpts{at: first.Timestamp, past: true}, ignoreOp)
		})
	}, 3)
}

// await leaves three transactions in the first two partitions, which wait for the last two.
func (x *mergeScript) await() {
	w := x.w
	w.phase.stopped = true // no other request may be in flight at the check
	var loses func(*kv.Request) bool
	unanswered := map[uint64]bool{} // one event loop sends all requests
	lookedUp, until := map[string]bool{}, w.now+3*s
	x.filter = func(m *node.Message) bool {
		switch q := m.RemoteRequest; {
		case q != nil && q.Request == nil:
			lookedUp[string(q.Key)] = true
		case q != nil && w.now < until:
			unanswered[q.Number] = q.Request.Resolve != nil
			return q.Request.Outcome != nil || loses != nil && loses(q.Request)
		}
		return m.RemoteResponse != nil && unanswered[m.RemoteResponse.Number]
	}
	x.put(0, s, ignoreOp, 0, 2) // its Resolve is not confirmed
	w.after(200*ms, func() {
		loses = func(q *kv.Request) bool { return q.Stage != nil || q.Prepare != nil && q.Partition == x.first }
		x.put(1, 100*ms, ignoreOp, 1, 2) // it is never staged in its participant
	})
	w.after(400*ms, func() {
		before := loses
		loses = func(q *kv.Request) bool { return before(q) || q.Resolve != nil }
		x.put(2, 100*ms, ignoreOp, 3, 1, 0) // it leaves a lock, and no trace at its anchor
	})
	w.after(700*ms, func() {
		w.transfer(x.first+2, x.other)
		w.transfer(x.first+3, x.other)
	})
	w.after(1500*ms, x.merge)
	w.after(8*s, func() {
		if id, what := w.unresolvedIn([]kv.PartitionID{x.first, x.first + 1}); id != 0 {
			w.violate("transactions end", "", "partition %d has %s after the merge", id, what)
		}
		x.require(lookedUp[string(w.key(2, "reg", 0))], "the lookup for the Resolve")
		x.require(lookedUp[string(w.key(2, "reg", 1))], "the lookup for the Stage")
		x.require(lookedUp[string(w.key(3, "reg", 2))], "the lookup for the outcome")
	})
}
