package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/replication"
)

// callTraps is the state of the traps that intercept requests between partition leaders.
type callTraps struct {
	copies []callCopy // saved Prepares, oldest first
	oneway [2]int     // partitions of the workload "oneway"; random if equal
	rounds rounds
	lateAt map[callOf]ns // when the trap "late" redelivers each Prepare

	forgetting
}

// callOf identifies a transaction's request to one partition.
type callOf struct {
	id        kv.TxID
	partition kv.PartitionID
}

// callCopy is a saved request between nodes, which a trap may deliver again.
type callCopy struct {
	from, to  kv.NodeID
	target    *process
	partition kv.PartitionID
	raw       []byte
	at        ns
}

// copiesMax limits the number of saved Prepares.
const copiesMax = 2000

// again delivers the copy as if it had been queued all along. It is dropped if the target process
// has died.
func (x *callCopy) again() { x.target.receive(x.from, x.raw) }

// called passes each outgoing request between partitions to the enabled traps.
func (t *traps) called(w *World, from, to kv.NodeID, raw []byte, q *kv.Request) {
	switch {
	case w.phase.calm || q == nil:
	case q.Prepare != nil && t.byEvent["late"]:
		if w.rng.IntN(4) == 0 {
			d := w.between(100*ms, 5*s)
			if t.calls.lateAt == nil {
				t.calls.lateAt = map[callOf]ns{}
			}
			t.calls.lateAt[callOf{q.Prepare.ID, q.Partition}] = w.now + d
			w.late(callCopy{from: from, to: to, target: w.machine(to).process, raw: raw}, d)
		}
	case q.Stage != nil && t.byEvent["late"]:
		// Redeliver the Stage after the duplicate Prepare. The transaction is staged again unless
		// its outcome is queried or the term changes in between.
		if at, ok := t.calls.lateAt[callOf{q.Stage.ID, q.Partition}]; ok && at > w.now {
			d := at - w.now + w.between(ms, 20*ms)
			w.late(callCopy{from: from, to: to, target: w.machine(to).process, raw: raw}, d)
		}
	case q.Prepare != nil && t.byEvent["twice"]:
		if w.rng.IntN(2) == 0 {
			x := callCopy{from: from, to: to, target: w.machine(to).process, raw: raw}
			w.after(w.upTo(10*ms), x.again)
		}
	case q.Prepare != nil && w.hasTrap("stale"):
		if len(t.calls.copies) == copiesMax {
			t.calls.copies = slices.Delete(t.calls.copies, 0, copiesMax/2)
		}
		t.calls.copies = append(t.calls.copies, callCopy{from, to, w.machine(to).process, q.Partition, raw, w.now})
	case q.Resolve != nil && q.Resolve.Commit != 0 && t.byEvent["confirm"]:
		trapConfirm(w, q.Partition, from, to)
	}
}

// late delivers a copy after a delay, unless the faults have ended by then.
func (w *World) late(x callCopy, after ns) {
	w.after(after, func() {
		if !w.phase.calm {
			x.again()
		}
	})
}

// A stale Prepare is old enough for the clocks to have jumped since it was sent, but younger than
// the retention.
const staleMin, staleMax = 4500 * ms, 28 * s

// staleCopies returns the Prepares that were sent to a partition at a process before the clocks
// jumped.
func (t *traps) staleCopies(w *World, id kv.PartitionID, at *process) (all []callCopy) {
	for _, x := range t.calls.copies {
		if age := w.now - x.at; x.partition == id && x.target == at && age > staleMin && age < staleMax {
			all = append(all, x)
		}
	}
	return all
}

// trapStale delivers late copies of prepares, whose locks may stay for a while (rule J2).
func trapStale(w *World, id kv.PartitionID, x, _, _ kv.NodeID) {
	all := w.traps.staleCopies(w, id, w.machine(x).alive())
	for n := min(len(all), 4); n > 0; n-- {
		all[w.rng.IntN(len(all))].again()
	}
}

// raised redelivers stale Prepares when a leader has proposed a new GC threshold, so that they
// arrive before the threshold is applied (rule J1).
func (t *traps) raised(w *World, p *process, a *replication.Append) {
	if w.phase.calm || !w.hasTrap("stale") || !slices.Contains(t.partitions, a.Partition()) {
		return
	}
	for _, e := range a.Log.Entries {
		if _, _, leads := p.lease(a.Partition()); leads && command.RaisesGC(e.Data) {
			w.hist.counts["G raised"]++
			for _, x := range t.staleCopies(w, a.Partition(), p) {
				x.again()
			}
		}
	}
}

// trapGhost disconnects x from the other replicas of its partition, so that it remains a stale
// leader for a while. Nodes without a replica ask it for the outcomes of its successor's
// transactions (rule E5).
func trapGhost(w *World, _ kv.PartitionID, x, y, z kv.NodeID) {
	d := 2500*ms + w.upTo(s)
	w.net.cutBoth(x, y, d, false)
	w.net.cutBoth(x, z, d, false)
}

// callScenarios returns the scenarios in which requests between partitions are delayed, lost or
// sent to a stale leader.
func callScenarios() []*Scenario {
	late := crossing("late", "duplicate Prepares that arrive after their transactions have finished", Share{"handover", 2}, Share{"twins", 1}, Share{"append", 1})
	late.Traps = []Trap{{"late", 0}}

	twice := crossing("twice", "duplicate Prepares in quick succession, with slow applies",
		Share{"handover", 2}, Share{"twins", 1}, Share{"append", 1})
	twice.Traps = []Trap{{"twice", 0}}
	twice.Disk.ApplyMax = 20 * ms

	volatile := crossing("volatile", "leaders change in partitions that a waiting transaction has read", Share{"skew", 1})
	volatile.Process = ProcessFaults{Flush: volatile.Process.Flush, Transfer: 100 * time.Millisecond}
	volatile.Links = LinkFaults{}
	volatile.Network.Spike = 0.05
	volatile.Network.SpikeMax = 150 * ms
	volatile.Load.Keys = 3
	volatile.Load.Clients = 24
	// In the default mode, most of these transactions would validate their reads and take no shared locks.
	volatile.configure(func(n *node.Config) { n.Partition.Commit = partition.TwoPhase })

	ghost := crossing("ghost", "stale leaders, disconnected only from their own group, receive outcome queries", Share{"append", 3}, Share{"handover", 1}, Share{"twins", 1})
	ghost.Nodes = 5
	ghost.Partitions = 4
	ghost.Load.Cross = 0.8
	ghost.Load.CopyTimeout = 200 * ms
	ghost.Load.TimeoutMax = 3 * s
	ghost.Process = ProcessFaults{Flush: ghost.Process.Flush}
	ghost.Links = LinkFaults{}
	ghost.Params = func(p *replication.Params) { p.ElectionTicks = 50 } // stale leaders last longer
	ghost.Traps = []Trap{{"ghost", 3 * time.Second}}

	below := collected()
	below.Name = "below"
	below.About = "duplicate Prepares that arrive after the GC threshold has passed their transactions"
	below.Script.Act = func(w *World) { w.regularly(4*time.Second, w.phase.endOf, w.jumpAll) }
	below.Load.Mix = []Share{{"handover", 1}, {"twins", 1}}
	below.Load.Cross = 0.8
	below.Load.Keys = 100
	below.Disk.ApplyMax = 20 * ms
	below.Process = ProcessFaults{Flush: below.Process.Flush}
	below.Traps = []Trap{{"stale", time.Second}}
	below.Duration = 70 * time.Second

	one := *below
	raised := &one
	raised.Name = "raised"
	raised.About = "duplicate Prepares that arrive while a new GC threshold is proposed but not applied"
	raised.Traps = []Trap{{"stale", 20 * time.Second}}
	return append(confirms(), late, raised, twice, volatile, ghost, below, liveRivals())
}

// liveRivals runs transactions that write the same keys of two partitions in opposite orders,
// without faults. Younger transactions must yield, so that no transaction waits long (rules F1,
// F2).
func liveRivals() *Scenario {
	c := base("live-rivals", "transactions that write the same keys in opposite orders")
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Clients = ClientFaults{}
	c.Load.Mix = []Share{{"rival", 1}}
	c.Load.Cross = 1
	c.Load.Keys = 3
	c.Load.Think = 10 * ms
	c.Process.Flush = 0
	c.Duration = 8 * time.Second
	c.Limits.Wait = 3 * time.Second
	return c
}

// rival writes one key in each of two partitions. The transaction must commit or abort within
// Limits.Wait.
func rival(c *client, then func()) {
	w := c.w
	keys := []kv.Key{w.key(0, "riv", c.someKey()), w.key(1, "riv", c.someKey())}
	if w.rng.IntN(2) == 0 {
		slices.Reverse(keys)
	}
	const timeout = 30 * s // longer than the node's own timeout
	limit, over := ns(w.cfg.Limits.Wait), false
	w.after(limit, func() {
		if !over && !w.phase.calm {
			w.violate("waits end", string(keys[0]), "a transaction has waited for %d ms, under contention but without any fault", limit/ms)
		}
	})
	writes := []kv.Write{
		{Kind: kv.WritePut, Key: keys[0], Value: w.value()}, {Kind: kv.WritePut, Key: keys[1], Value: w.value()},
	}
	c.commit(change{writes: writes, age: c.age(), timeout: timeout, once: timeout}, func(*check.Op) {
		over = true
		then()
	})
}

// oneway picks a key in each of two partitions, and writes the first, writes both, or reads both.
// The second partition is never the anchor.
func oneway(c *client, then func()) {
	w := c.w
	f := &w.traps.calls.forgetting
	if w.now >= f.idle[0] && w.now < f.idle[1] {
		w.after(f.idle[1]-w.now+w.upTo(min(s, f.idle[1]-f.idle[0])/10), then)
		return
	}
	end := func(*check.Op) { then() }
	from, to := w.traps.calls.oneway[0], w.traps.calls.oneway[1]
	if from == to {
		from = w.rng.IntN(w.cfg.Partitions - 1)
		to = from + 1
	}
	keys := []kv.Key{w.key(from, "onw", c.someKey()), w.key(to, "onw", c.someKey())}
	over := w.now >= f.idle[1] && w.now < f.readsUntil
	switch {
	case over && len(f.old) > 0:
		c.again(f, end)
		return
	case over || f.deaf == 0 && w.rng.IntN(3) == 0:
		c.readAll(keys, readOpts{}, end)
		return
	}
	writes := []kv.Write{{Kind: kv.WritePut, Key: keys[0], Value: w.value()}}
	crosses := w.chance(w.cfg.Load.Cross) && w.now >= f.readsUntil
	if crosses {
		writes = append(writes, kv.Write{Kind: kv.WritePut, Key: keys[1], Value: w.value()})
	}
	c.commit(change{writes: writes, age: c.age()}, func(o *check.Op) {
		if crosses && o.Result == check.Done && f.deaf != 0 {
			f.old = append(f.old, oldCommit{keys[1], o.Timestamp})
		}
		then()
	})
}
