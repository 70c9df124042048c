package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// The live scenarios test the rules that matter only for liveness. Each injects a scripted fault,
// after which writes must resume in time.

// stage returns a scenario with busy writers. After two seconds, it calls act with a partition and
// its leader.
func stage(name, about string, gap time.Duration, act func(w *World, id kv.PartitionID, x kv.NodeID)) *Scenario {
	c := base(name, about)
	c.Partitions = 1
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Clients = ClientFaults{}
	c.Load.Mix = []Share{{"counter", 1}}
	c.Load.Clients = 8
	c.Load.Keys = 64
	c.Load.Think = 15 * ms
	c.Load.CopyTimeout = 150 * ms
	c.Process.Flush = 0
	c.Duration = 12 * time.Second
	c.Limits.Gap = gap
	c.Script.Act = func(w *World) {
		w.after(2*s, func() {
			id := w.traps.partitions[0]
			if p, _ := w.leader(id); p != nil {
				act(w, id, p.m.id)
			}
		})
	}
	return c
}

// liveUnheard drops all messages to the leader, but none from it. CheckQuorum must depose it.
func liveUnheard() *Scenario {
	return stage("live-unheard", "a leader that can send messages but receives none",
		4*time.Second, func(w *World, _ kv.PartitionID, x kv.NodeID) {
			for _, m := range w.machines {
				w.net.cut(m.id, x, 3600*s, false)
			}
		})
}

// liveBack crashes the leader and restarts it immediately, which must release its followers from
// their promises.
func liveBack() *Scenario {
	return stage("live-back", "a leader that restarts at once", 400*time.Millisecond,
		func(w *World, _ kv.PartitionID, x kv.NodeID) {
			w.machine(x).crash(100 * ms)
		})
}

// liveDeaf transfers the leadership to a node that never receives the request. The leader gives up
// its term, and its followers must let it start a new term.
func liveDeaf() *Scenario {
	return stage("live-deaf", "a leadership transfer whose target never receives the request", 1100*time.Millisecond, func(w *World, id kv.PartitionID, x kv.NodeID) {
		y := x%kv.NodeID(len(w.machines)) + 1
		w.net.cut(x, y, 1500*ms, true)
		w.transfer(id, y)
	})
}

// liveSilent requests a transfer to a node that has been silent for a while. The leader must stay
// in place without delaying writes.
func liveSilent() *Scenario {
	return stage("live-silent", "a leadership transfer to a node that has been silent for a while", 400*time.Millisecond, func(w *World, id kv.PartitionID, x kv.NodeID) {
		core, _ := w.leader(kv.SystemPartition)
		for _, m := range w.machines {
			if m.id != x && (core == nil || m.id != core.m.id) { // without the core there are no timestamps
				m.crash(3 * s)
				w.after(s, func() { w.transfer(id, m.id) })
				return
			}
		}
	})
}

// liveRestarted restarts a follower, which may not campaign yet (L6). A leader that is asked to
// transfer to that follower must stay in place, and a leader that shuts down must choose the other
// follower.
func liveRestarted() *Scenario {
	return stage("live-restarted", "a leadership transfer to a node that has just restarted",
		400*time.Millisecond, func(w *World, id kv.PartitionID, x kv.NodeID) {
			core, _ := w.leader(kv.SystemPartition)
			i := slices.IndexFunc(w.machines, func(m *machine) bool {
				return m.id != x && (core == nil || m.id != core.m.id)
			})
			w.machines[i].crash(10 * ms)
			w.after(250*ms+w.upTo(200*ms), func() {
				if w.chance(0.5) {
					w.transfer(id, w.machines[i].id)
				} else if p := w.machine(x).alive(); p != nil {
					p.every(fromAnywhere, func(n *node.Node, now kv.Instant) { n.Drain(now) })
				}
			})
		})
}

// liveStopping shuts down a leader whose first transfer is lost. Once the node reports that nothing
// is left to transfer, it must not become the leader again (L91).
func liveStopping() *Scenario {
	return stage("live-stopping", "a leader that shuts down, and whose first leadership transfer fails", 2500*time.Millisecond, func(w *World, id kv.PartitionID, x kv.NodeID) {
		p := w.machine(x).alive()
		for _, m := range w.machines {
			w.net.cut(x, m.id, 1000*ms, true)
		}
		done, end := false, w.now+6*s
		var poll func(kv.Instant)
		poll = func(now kv.Instant) {
			done = done || p.at(id).node.Drain(now) == 0
			switch _, _, leads := p.lease(id); {
			case done && leads:
				w.violate("a stopping node hands over", "", "node %d leads partition %d after it had nothing left to transfer", x, id)
			case w.now < end:
				w.after(ms+w.upTo(20*ms), func() { p.at(id).post(fromAnywhere, poll) })
			case !done:
				w.violate("a stopping node hands over", "", "node %d has not finished its transfers", x)
			default:
				p.m.crash(s)
			}
		}
		p.at(id).post(fromAnywhere, poll)
	})
}

// liveIdle restarts a follower of an idle group. It must catch up without any new writes.
func liveIdle() *Scenario {
	var away kv.NodeID
	c := stage("live-idle", "a follower that returns to an idle partition", 0,
		func(w *World, id kv.PartitionID, x kv.NodeID) {
			away = x%kv.NodeID(len(w.machines)) + 1
			w.machine(away).crash(4 * s)
			w.after(2*s, func() { w.phase.stopped = true })
			w.after(9*s, func() { w.caughtUp(id, away) })
		})
	c.configure(func(n *node.Config) { n.Core.LeaderMovesMax = -1 }) // a move of the leader would wake the group
	return c
}

// liveLoop stalls the leader's event loop while loop 0 keeps running. The node must stop renewing
// its support, so that the followers can elect a new leader (L9).
func liveLoop() *Scenario {
	c := stage("live-loop", "a leader's event loop stalls while the node's other loops run", 1800*time.Millisecond, func(w *World, id kv.PartitionID, x kv.NodeID) {
		if p := w.machine(x).alive(); p != nil {
			p.at(id).stall(6 * s)
		}
	})
	c.LoopsMin = 3 // loop 2 owns the partition
	return c
}

// liveOutside permanently crashes the core's leader. The two nodes with the next IDs have no
// replica of the core. They must find the new leader before it contacts them (L80), or their
// partitions get no timestamps (L78).
func liveOutside() *Scenario {
	const lastVoter = core.CoreVotersMax
	c := stage("live-outside", "nodes without a replica of the core lose contact with the core's leader", 1600*time.Millisecond, func(w *World, _ kv.PartitionID, _ kv.NodeID) {
		w.transfer(kv.SystemPartition, lastVoter)
		w.after(2*s+w.upTo(s), func() { w.machine(lastVoter).crash(3600 * s) })
	})
	c.Nodes = lastVoter + 2
	c.Partitions = lastVoter + 2
	return c
}

// liveRemoved removes a replica of the core without its knowledge. The last leader that it knows
// then transfers the leadership or is lost. The replica's node must still find the new leader
// (L79).
func liveRemoved() *Scenario {
	const outside = 4 // of four nodes, three are in the core
	c := stage("live-removed", "a replica of the core that does not know of its removal",
		3*time.Second, func(w *World, _ kv.PartitionID, _ kv.NodeID) {
			p, _ := w.leader(kv.SystemPartition)
			if p == nil {
				return
			}
			removed := p.m.id%3 + 1
			w.net.cut(p.m.id, removed, s, true)
			p.admin(&kv.AdminRequest{
				ChangeReplicas: &kv.ChangeReplicas{Partition: kv.SystemPartition, Add: outside, Remove: removed},
			}, func(answer) {
				if w.chance(0.5) {
					w.transfer(kv.SystemPartition, outside)
				} else {
					w.after(0, func() { p.m.crash(3600 * s) })
				}
			})
		})
	c.Nodes = outside
	c.Partitions = outside
	return c
}

// liveStranger restarts a node outside the core without the address of the core's leader. The
// leader must contact the node (L80).
func liveStranger() *Scenario {
	const outside = 4 // of four nodes, three are in the core
	c := stage("live-stranger", "a node that has no address of the core's leader",
		3*time.Second, func(w *World, _ kv.PartitionID, _ kv.NodeID) {
			if p, _ := w.leader(kv.SystemPartition); p != nil {
				w.machine(outside).crash(w.upTo(2 * s))
				w.machine(outside).stranger = p.m.id
				w.keepsLeader(kv.SystemPartition, w.phase.endOf-ms) // a transfer under L118 would hide the fault
			}
		})
	c.Nodes = outside
	c.Partitions = outside
	return c
}

// liveDemoted crashes a leader after it has sent the change that demotes a follower. If that
// follower is elected and commits the change, it must step down and release the other replicas
// (L23, L82).
func liveDemoted() *Scenario {
	c := stage("live-demoted", "a leader that commits the change which takes away its own vote", 3*time.Second, func(w *World, id kv.PartitionID, x kv.NodeID) {
		core, _ := w.leader(kv.SystemPartition)
		p, changes := w.machine(x).alive(), 0
		if core == nil {
			return
		}
		w.traps.onChange = func(by *process, of kv.PartitionID) {
			if by != p || of != id {
				return
			}
			changes++
			if changes == 2 { // the first change adds the learner
				w.after(0, func() { p.m.crash(3600 * s) })
			}
		}
		w.describePartition(core, id, func(d *kv.Descriptor) {
			change := &kv.ChangeReplicas{Partition: id}
			for _, m := range w.machines {
				if _, has := d.ReplicaOn(m.id); !has {
					change.Add = m.id
				} else if m.id != x && (change.Remove == 0 || w.chance(0.5)) {
					change.Remove = m.id
				}
			}
			p.admin(&kv.AdminRequest{ChangeReplicas: change}, ignoreAnswer)
		})
	})
	c.Nodes = 4
	return c
}

// liveCore stalls an event loop other than loop 0 on the core's leader. Loop 0 must transfer the
// core's leadership, because it cannot allocate timestamps without support (L9).
func liveCore() *Scenario {
	c := stage("live-core", "an event loop stalls on the node that leads the core",
		1800*time.Millisecond, func(w *World, _ kv.PartitionID, _ kv.NodeID) {
			if p, _ := w.leader(kv.SystemPartition); p != nil {
				p.loops[1].stall(6 * s)
			}
		})
	c.LoopsMin = 3
	c.Leases = true
	return c
}

// liveLarge sends a commit that takes seconds to replicate in a healthy cluster. The leader must
// not change (L68).
func liveLarge() *Scenario {
	c := stage("live-large", "a commit so large that it takes seconds to get to the followers", 0, func(w *World, id kv.PartitionID, _ kv.NodeID) {
		_, term := w.leader(id)
		writes := []kv.Write{{Kind: kv.WritePut, Key: w.key(0, "large", 0), Value: make([]byte, 3<<20)}}
		w.clients[0].commit(change{writes: writes, timeout: 9 * s}, func(op *check.Op) {
			if _, now := w.leader(id); op.Result != check.Done || now != term {
				w.violate("leaders stay", "", "a commit of 3 MiB had the result %v, and partition %d is in term %d, previously %d", op.Result, id, now, term)
			}
		})
	})
	c.Network.AppendPace = 5 << 18 // the commit takes 2.4 s, and its timeout is 2.75 s
	return c
}

// liveBehind repeatedly requests a transfer to a restarted follower that needs a snapshot. The
// leader must keep serving.
func liveBehind() *Scenario {
	c := stage("live-behind", "a leadership transfer to a node that is receiving a snapshot", 500*time.Millisecond, func(w *World, id kv.PartitionID, x kv.NodeID) {
		away := x%kv.NodeID(len(w.machines)) + 1
		w.machine(away).crash(3 * s)
		for at := 3 * s; at < 6*s; at += 700 * ms {
			w.after(at, func() { w.transfer(id, away) })
		}
	})
	c.Node = smallLog
	c.Load.ValueBytes = 800
	c.Network.Chunk = 100 * ms
	return c
}

// caughtUp checks that a node's replica has applied as many entries as its leader.
func (w *World) caughtUp(id kv.PartitionID, node kv.NodeID) {
	p, _ := w.leader(id)
	q := w.machine(node).alive()
	if p == nil || q == nil {
		w.violate("followers catch up", "", "partition %d has no leader, or node %d does not run", id, node)
		return
	}
	p.status(id, func(lead kv.ReplicaStatus) {
		q.status(id, func(own kv.ReplicaStatus) {
			if own.Applied < lead.Applied {
				w.violate("followers catch up", "", "the replica of partition %d on node %d has applied %d, its leader on node %d %d", id, node, own.Applied, p.m.id, lead.Applied)
			}
		})
	})
}

// status queries the status of one of the node's replicas.
func (p *process) status(id kv.PartitionID, then func(kv.ReplicaStatus)) {
	l := p.at(id)
	request := p.requests.admit(openRequest{tell: func(a answer) {
		if a.admin == nil || a.admin.Node == nil {
			return
		}
		for _, r := range a.admin.Node.Replicas {
			if r.Partition == id {
				then(r)
				return
			}
		}
		then(kv.ReplicaStatus{})
	}})
	l.post(fromAnywhere, func(now kv.Instant) {
		l.node.Admin(now, request, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
	})
}
