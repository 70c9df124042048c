package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// The scenarios in this file detect a participant that confirms a Resolve prematurely. The anchor
// then deletes the commit record while a lock remains. That becomes visible only after the version
// that proves the outcome has been garbage collected (rules H7, I9).

// forgetting is the state that these scenarios share. The participant stays silent until the
// outcomes have expired. The clients of the workload "oneway" first overwrite the anchor keys, and
// then stay idle.
type forgetting struct {
	sprung     bool  // the trap has fired, which it does once per run
	idle       [2]ns // start and end of the clients' idle period
	readsUntil ns    // end of the read-only period that exposes partial commits
	silent     map[kv.PartitionID]ns
	silentAt   kv.NodeID      // the only silenced node; 0 means all nodes
	deaf       kv.PartitionID // Resolve requests to its leader are dropped
	old        []oldCommit    // commits of "oneway" while deaf was set
}

// oldCommit is a commit that will later be read at a node that has missed its outcome.
type oldCommit struct {
	key kv.Key
	at  kv.Timestamp
}

// A silence lasts until the versions that prove the outcomes are overwritten, plus two GC
// intervals. The first interval advances the GC threshold, and the second deletes the versions
// below it.
const (
	overwritten = 3 * s
	confirmTime = overwritten + 62*s
	readsOnly   = 3 * s // long enough for the partition to elect a leader
)

// forget drops all Raft messages of a participant until the current outcomes have expired.
func (w *World) forget(id kv.PartitionID) {
	f := &w.traps.calls.forgetting
	w.silence(id, 0, confirmTime)
	f.idle = [2]ns{w.now + overwritten, w.now + confirmTime}
	f.readsUntil = w.now + confirmTime + readsOnly
	w.after(overwritten, w.jumpAll)
}

// jumpAll advances all wall clocks by more than the retention of outcomes and versions.
func (w *World) jumpAll() {
	for _, m := range w.machines {
		m.clock.wall += 11 * 60 * s
	}
}

// silence drops a group's Raft messages to and from one node for d, or all of them if at is 0.
func (w *World) silence(id kv.PartitionID, at kv.NodeID, d ns) {
	f := &w.traps.calls.forgetting
	f.silent = map[kv.PartitionID]ns{id: w.now + d}
	f.silentAt = at
	w.trace.line("p%d is silent for %dms, at node %d", id, d/ms, at)
}

// silenced reports whether a raft message is lost because its group is silent.
func (t *traps) silenced(w *World, from, to kv.NodeID, f *replication.Frame) bool {
	x := &t.calls.forgetting
	return w.now < x.silent[f.Partition] && !w.phase.calm && (x.silentAt == 0 || x.silentAt == from || x.silentAt == to)
}

// loses reports whether to drop a request because it is a Resolve for the deaf partition's leader.
func (t *traps) loses(w *World, to kv.NodeID, q *kv.Request) bool {
	if q == nil || q.Resolve == nil || q.Partition != t.calls.forgetting.deaf || w.phase.calm {
		return false
	}
	p, _ := w.leader(q.Partition)
	return p != nil && p.m.id == to
}

// trapConfirm fires when a Resolve is sent to a participant's leader on node x. The leader's
// proposals are dropped, it crashes, and the partition has no leader until the outcome has expired
// (rule H7).
func trapConfirm(w *World, id kv.PartitionID, from, x kv.NodeID) {
	p := w.machine(x).alive()
	if w.traps.calls.forgetting.sprung || from == x || p == nil || w.rng.IntN(20) > 0 ||
		w.now > w.phase.endOf-confirmTime-readsOnly-s {
		return
	}
	if _, _, leads := p.lease(id); !leads {
		return
	}
	w.traps.calls.forgetting.sprung = true
	w.forget(id)
	w.after(20*ms, func() { p.m.crash(confirmTime) })
}

// unproved is the state of the scenario "unproved". Node x is a stale leader of the participant.
// The anchor's leadership moves from v to u and back to v.
type unproved struct {
	w            *World
	anchor, part kv.PartitionID
	x, u, v      kv.NodeID
}

// pickUnproved picks an anchor and a participant such that the anchor's leader and one of its
// followers are on nodes without a replica of the participant. It directs the clients to these two
// partitions.
func (w *World) pickUnproved() {
	at := func(id kv.PartitionID, n kv.NodeID) bool { return w.traps.replicas[member{id, n}] != 0 }
	for i, a := range w.traps.partitions {
		p, _ := w.leader(a)
		for j, b := range w.traps.partitions {
			if i == j || p == nil || at(b, p.m.id) {
				continue
			}
			for _, m := range w.machines {
				if m != p.m && at(a, m.id) && !at(b, m.id) {
					w.traps.calls.oneway = [2]int{i, j}
					t := &unproved{w: w, anchor: a, part: b, u: m.id, v: p.m.id}
					w.after(500*ms, t.depose)
					return
				}
			}
		}
	}
	w.traps.calls.forgetting.idle = [2]ns{w.now, w.phase.endOf}
}

// depose moves the anchor's leadership to u, and disconnects x from its followers. v has cached x
// as the participant's leader, and does not learn of its successor.
func (t *unproved) depose() {
	w := t.w
	w.transfer(t.anchor, t.u)
	w.after(100*ms, func() {
		p, _ := w.leader(t.part)
		if p == nil {
			return
		}
		t.x = p.m.id
		for _, m := range w.machines {
			if m != p.m && w.traps.replicas[member{t.part, m.id}] != 0 {
				w.net.cutBoth(t.x, m.id, 5*s, false)
			}
		}
		// This delay exceeds the request timeout, but ends before placement makes v the leader
		// again.
		w.after(1250*ms, t.goBack)
	})
}

// goBack runs once u knows the participant's new leader. It drops u's Resolve requests, and returns
// the anchor's leadership to v.
func (t *unproved) goBack() {
	w := t.w
	z, _ := w.leader(t.part)
	if z == nil || z.m.id == t.x {
		return
	}
	f := &w.traps.calls.forgetting
	f.deaf = t.part
	w.after(30*ms, func() { w.transfer(t.anchor, t.v) })
	w.after(150*ms, func() {
		f.deaf = 0
		w.forget(t.part)
		z.m.crash(confirmTime)
	})
}

// lag keeps a participant's locks unresolved while timestamps are closed, and then silences one of
// its followers. By the time clients read those commits at the follower, the anchor has forgotten
// them (rule G5).
func (w *World) lag() {
	id := w.traps.partitions[1]
	x, _ := w.leader(id)
	if x == nil {
		return
	}
	f := &w.traps.calls.forgetting
	f.deaf = id
	w.after(s/2, func() {
		f.deaf = 0
		w.forget(id)
		w.silence(id, x.m.id%kv.NodeID(len(w.machines))+1, confirmTime+readsOnly)
	})
}

// again reads an old commit at the node that has missed its outcome.
func (c *client) again(f *forgetting, then func(*check.Op)) {
	x := f.old[c.w.rng.IntN(len(f.old))]
	c.readAll([]kv.Key{x.key}, readOpts{at: x.at, past: true, node: f.silentAt, stale: kv.Stale{Follower: true}}, then)
}

// confirmScenario returns the common base of the scenarios in this file.
func confirmScenario(name, about string) *Scenario {
	c := horizon()
	c.Name = name
	c.About = about
	c.Script.Act = nil
	c.Process = ProcessFaults{Flush: c.Process.Flush}
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Load.Mix = []Share{{"oneway", 1}}
	c.Load.Cross = 0.5
	c.Load.Keys = 8
	c.Load.Clients = 16
	// Without cancellation, requests that wait for the silent partition would keep their locks in
	// the other partition.
	c.Clients.Cancel = 1
	c.Load.TimeoutMin = 200 * ms
	c.Load.TimeoutMax = 800 * ms
	c.Load.CopyTimeout = 300 * ms
	return c
}

func confirms() []*Scenario {
	confirm := confirmScenario("confirm", "a participant fails during a Resolve, and returns after the outcome has expired")
	confirm.Partitions = 2
	confirm.Traps = []Trap{{"confirm", 0}}
	confirm.Duration = 73 * time.Second

	deposed := confirmScenario("unproved", "a stale leader receives a Resolve for its successor's lock, and the outcome then expires")
	deposed.Nodes = 5
	deposed.Partitions = 4
	deposed.Duration = 75 * time.Second
	deposed.Params = func(p *replication.Params) { p.ElectionTicks = 100 } // stale leaders last longer
	deposed.Script.Act = func(w *World) { w.after(s, w.pickUnproved) }

	lagging := confirmScenario("lagging", "reads at a follower that still holds locks of transactions whose outcomes have expired")
	lagging.Partitions = 2
	lagging.Load.Keys = 300
	lagging.Duration = 71 * time.Second
	lagging.Script.Act = func(w *World) { w.after(s, w.lag) }
	return []*Scenario{confirm, deposed, lagging}
}
