package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// copying loses a machine and rebuilds its replica elsewhere while writes continue. The links are
// so slow that the logs are truncated several times during the snapshot transfer. In half of the
// seeds, the leader also changes during the transfer.
func copying() *Scenario {
	c := base("copying", "a replica is rebuilt while logs are truncated and leaders change")
	c.Nodes = 4
	c.Partitions = 1
	c.Duration = 24 * time.Second
	c.Node = func(n *node.Config) {
		smallLog(n)
		n.Core.SuspectAfter = 500 * time.Millisecond
		n.Core.DeadAfter = time.Second
	}
	c.Load.Mix = []Share{{"register", 1}, {"txn", 1}}
	c.Load.Keys = 40
	c.Load.Clients = 4
	c.Load.Think = 30 * ms
	c.Load.ValueBytes = 800
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us, Chunk: 30 * ms}
	c.Clients = ClientFaults{}
	c.Limits.Copies = 1
	c.Script.Act = func(w *World) { w.after(8*s, w.loseReplica) }
	return c
}

// copyingUnderLocks is like copying, but the log fills with shared locks, which add no data that would
// let more of it be retained (rule S25).
func copyingUnderLocks() *Scenario {
	c := copying()
	c.Name = "copying-locks"
	c.About = "a replica is rebuilt while transactions of another keyspace fill its log with shared locks"
	c.HashPartitions = 1
	c.Duration = 16 * time.Second
	c.Load.Mix = []Share{{"register", 1}, {"txn", 1}, {"locker", 1}}
	c.Load.Clients = 6
	c.Script.Act = func(w *World) {
		w.after(6*s, func() {
			if followers := w.followerMachines(w.traps.partitions[0]); len(followers) == 2 {
				w.machine(followers[0]).crash(3600 * s)
			}
		})
	}
	return c
}

// copyingToVoter is like copyingUnderLocks, but the machine returns, and its voter needs a snapshot. The
// log may be cut under the first snapshot, but not under the second (rule S26).
func copyingToVoter() *Scenario {
	c := copyingUnderLocks()
	c.Name = "copying-voter"
	c.About = "a voter needs a snapshot while shared locks fill the log faster than it can be sent"
	c.Nodes = 3
	c.Duration = 45 * time.Second
	c.Node = smallLog
	c.Load.Mix = []Share{{"register", 1}, {"locker", 2}}
	c.Load.Clients = 3
	c.Network.Chunk = 150 * ms
	c.Limits.Copies = 2
	c.Script.Act = func(w *World) {
		w.after(6*s, func() {
			if followers := w.followerMachines(w.traps.partitions[0]); len(followers) == 2 {
				w.machine(followers[0]).crash(4 * s)
			}
		})
	}
	return c
}

// copyingToLaggard is like copyingToVoter, but the second snapshot crawls. The writers must yield to
// it at first, and no longer once its rescue has ended (rule S26).
func copyingToLaggard() *Scenario {
	c := copyingToVoter()
	c.Name = "copying-laggard"
	c.About = "writers yield only for a while to a voter whose snapshots are too slow"
	c.configure(func(n *node.Config) { n.Core.DeadAfter = 10 * time.Second })
	c.Limits.Copies = 0
	c.Duration = 50 * time.Second // an outdated snapshot is repeated only after ten seconds
	crash := c.Script.Act
	c.Script.Act = func(w *World) {
		crash(w)
		yielded := false
		pressure := func() (level int) {
			if p, _ := w.leader(w.traps.partitions[0]); p != nil {
				level = p.loops[0].node.Backlogs().Pressure
			}
			return level
		}
		w.after(18*s, func() { w.cfg.Network.Chunk = 2 * s })
		for at := 18 * s; at < 38*s; at += s {
			w.after(at, func() { yielded = yielded || pressure() > 0 })
		}
		w.after(38*s, func() {
			if level := pressure(); !yielded || level > 0 {
				w.violate("copies end", "", "the writers have yielded to the voter: %v, and the pressure is %d", yielded, level)
			}
			w.cfg.Network.Chunk = 0
		})
	}
	return c
}

// locker reads long absent keys and an empty span of the first partition, and writes to the hash
// keyspace. The span makes it lock its reads.
func locker(c *client, then func()) {
	w := c.w
	p := plan{spans: []kv.Span{w.span(0, "nil")}, decide: func(a *attempt) {
		a.put(w.spaces.hash.FullKey(fmt.Appendf(nil, "lck%d", c.id)), decimal(c.delta()))
	}}
	for i := range 4 {
		p.keys = append(p.keys, w.key(0, strings.Repeat("l", 1000), i))
	}
	c.transact(p, func(*attempt) { then() })
}

// returning restarts the whole cluster. The machine that stops first returns last. It has missed so
// few writes that it must catch up without a snapshot.
func returning() *Scenario {
	c := base("returning", "all machines restart, and the first to stop is the last to return")
	c.Partitions = 1
	c.Duration = 14 * time.Second
	c.Node = func(n *node.Config) { n.LogKeepBytes = 1 << 10 } // truncate the log every second
	c.Load.Mix = []Share{{"register", 1}, {"counter", 1}}
	c.Load.Clients = 3
	c.Load.Think = 100 * ms
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Clients = ClientFaults{}
	c.Limits.Copies = noCopies
	c.Script.Act = func(w *World) {
		for _, at := range []ns{2 * s, 6 * s, 10 * s} {
			w.after(at, w.restartAll)
		}
	}
	return c
}

// restartAll stops a follower, and then the others, which start again before it.
func (w *World) restartAll() {
	x, _ := w.leader(w.traps.partitions[0])
	if x == nil {
		return
	}
	first := x.m.id%kv.NodeID(len(w.machines)) + 1
	w.machine(first).crash(2500 * ms)
	w.after(300*ms, func() {
		for _, m := range w.machines {
			if m.id != first {
				m.crash(200 * ms)
			}
		}
	})
}

// loseReplica crashes a follower's machine and keeps it down until the faults end.
func (w *World) loseReplica() {
	id := w.traps.partitions[0]
	followers := w.followerMachines(id)
	if len(followers) != 2 {
		return
	}
	k := w.rng.IntN(2)
	w.machine(followers[k]).crash(3600 * s)
	if w.rng.IntN(2) == 0 {
		// The new leader may send a snapshot while the old leader's is being ingested.
		w.cfg.Limits.Copies++
		w.after(3*s, func() { w.transfer(id, followers[1-k]) })
	}
}

// followerMachines returns the running machines that follow a partition's leader, if it has one.
func (w *World) followerMachines(id kv.PartitionID) (followers []kv.NodeID) {
	x, _ := w.leader(id)
	for _, m := range w.machines {
		if p := m.alive(); x != nil && p != nil && p != x && w.traps.replicas[member{id, m.id}] != 0 {
			followers = append(followers, m.id)
		}
	}
	return followers
}

// copies counts the snapshots that a replica has received.
type copies struct {
	replica kv.ReplicaID
	count   int
}

// copied counts a received snapshot against Limits.Copies. Unless a fault interferes, a replica
// must catch up from the log after its first snapshot, even if the leader has changed.
func (w *World) copied(x *transfer) {
	at := member{x.args.Partition, x.to.m.id}
	c := w.traps.copies[at]
	if c.replica != x.replica {
		c = copies{replica: x.replica}
	}
	c.count++
	w.traps.copies[at] = c
	w.trace.line("snapshot %d of p%d for replica %d on node %d is there", c.count, at.partition, c.replica, at.node)
	if most := w.cfg.Limits.Copies; most != 0 && c.count > max(most, 0) {
		w.violate("copies end", "", "replica %d of partition %d on node %d was sent %d whole snapshots, one after the other", c.replica, at.partition, at.node, c.count)
	}
}
