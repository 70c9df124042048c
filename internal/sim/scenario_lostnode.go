package sim

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// oneLost keeps replacing replicas while one node at a time is unreachable: first a follower, and
// then, in the middle of the membership change, the leader. The remaining nodes must elect a leader
// (rules L76, L77).
func oneLost() *Scenario {
	c := base("onelost", "a follower and then the leader become unreachable during membership changes")
	c.Nodes = 4
	c.Load.Think = 4 * ms
	c.Load.CopyTimeout = 300 * ms
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Load.Mix = []Share{{"counter", 2}, {"register", 2}}
	c.Clients = ClientFaults{}
	c.Process.Flush = 0
	c.Script.Act = func(w *World) { w.every(400*time.Millisecond, w.phase.endOf, w.loseOne) }
	c.Duration = 50 * time.Second
	return c
}

// moment is the stage of the membership change at which the leader is lost.
type moment int

const (
	anytime  moment = iota
	entering        // the new voter does not know of its promotion
	leaving         // the new voter does not know that the old voter was demoted
	moments
)

// loss tracks the unreachable node, and the membership change during which the leader will be lost
// instead.
type loss struct {
	node      kv.NodeID // 0 = none
	partition kv.PartitionID
	leader    kv.NodeID
	add, drop kv.NodeID
	at        moment
	change    kv.LogIndex // the entry whose commit is hidden from the new voter; 0 until appended
}

const (
	leaderlessMax = 5 * s // deadline for an election after a loss
	changeMax     = 2 * s // deadline for the change to reach the chosen stage
)

// loseOne disconnects one follower and starts replacing the other, unless a node is already lost or
// a change is in progress.
func (w *World) loseOne() {
	id := w.traps.partitions[w.rng.IntN(len(w.traps.partitions))]
	p, _ := w.leader(id)
	core, _ := w.leader(kv.SystemPartition)
	if p == nil || core == nil || w.traps.loss.node != 0 || w.now > w.phase.endOf-changeMax-leaderlessMax-s {
		return
	}
	w.describePartition(core, id, func(d *kv.Descriptor) {
		var free, followers []kv.NodeID
		for _, m := range w.machines {
			switch _, has := d.ReplicaOn(m.id); {
			case !has:
				free = append(free, m.id)
			case m.id != p.m.id:
				followers = append(followers, m.id)
			}
		}
		if len(free) != 1 || len(followers) != 2 || w.traps.loss.node != 0 || p.dead {
			return
		}
		k := w.rng.IntN(2)
		l := &w.traps.loss
		*l = loss{
			node: followers[k], partition: id, leader: p.m.id, add: free[0],
			drop: followers[1-k], at: moment(w.rng.IntN(int(moments))),
		}
		w.trace.line("node %d is lost; p%d, led by %d, gets a replica on %d instead of %d", l.node, id, l.leader, l.add, l.drop)
		p.admin(&kv.AdminRequest{ChangeReplicas: &kv.ChangeReplicas{Partition: id, Add: l.add, Remove: l.drop}},
			ignoreAnswer)
		if l.at == anytime {
			w.after(w.upTo(400*ms), w.loseLeader)
			return
		}
		w.after(changeMax, func() {
			if l := &w.traps.loss; l.partition != 0 && l.change == 0 { // the stage was not reached
				w.loseLeader()
			}
		})
	})
}

// loseLeader reconnects the follower, and disconnects the leader for leaderlessMax.
func (w *World) loseLeader() {
	l := &w.traps.loss
	w.trace.line("node %d is back, node %d is lost", l.node, l.leader)
	w.hist.counts["leader lost"]++
	*l = loss{node: l.leader}
	w.after(leaderlessMax, func() {
		for _, id := range append([]kv.PartitionID{kv.SystemPartition}, w.traps.partitions...) {
			w.mustBeLed(id)
		}
		w.traps.loss = loss{}
	})
}

// mustBeLed checks that a partition has a leader with a valid lease.
func (w *World) mustBeLed(id kv.PartitionID) {
	for _, m := range w.machines {
		if p := m.alive(); p != nil && !w.phase.calm {
			if _, until, leads := p.lease(id); leads && until > m.clock.now() {
				return
			}
		}
	}
	if !w.phase.calm {
		w.violate("one lost node is not missed", "", "partition %d has no leader %d s after node %d alone was lost", id, leaderlessMax/s, w.traps.loss.node)
	}
}

// appended watches for the configuration change during which the leader is to be lost.
func (l *loss) appended(w *World, p *process, a *replication.Append) {
	if l.at == anytime || l.change != 0 || a.Partition() != l.partition || p.m.id != l.leader {
		return
	}
	for _, e := range a.Log.Entries {
		cc := &raftpb.ConfChangeV2{}
		if e.Type != uint8(raftpb.EntryConfChangeV2) || proto.Unmarshal(e.Data, cc) != nil {
			continue
		}
		joint := cc.GetTransition() == raftpb.ConfChangeTransitionJointImplicit
		if l.at == entering && joint || l.at == leaving && len(cc.GetChanges()) == 0 {
			l.change = e.Index
			w.trace.line("p%d: node %d does not hear that entry %d is committed", l.partition, l.add, e.Index)
			// Make the new voter's log longer than the old voter's when the change commits.
			w.net.slow(l.drop, l.leader, 300*ms, 20*ms)
			w.after(300*ms, w.loseLeader)
			return
		}
	}
}

// drops reports whether to drop a message. It drops all traffic of the lost node, and messages that
// would tell the new voter that the change is committed.
func (l *loss) drops(from, to kv.NodeID, m *node.Message) bool {
	switch {
	case l.node == 0 || from == to:
		return false
	case from == l.node || to == l.node:
		return true
	case l.change == 0 || from != l.leader || m.Raft == nil || m.Raft.Partition != l.partition:
		return false
	}
	x := m.Raft.Message
	if to == l.add {
		return x.GetCommit() >= uint64(l.change)
	}
	return to == l.drop && l.at == entering && len(x.GetEntries()) > 0 && x.GetIndex() >= uint64(l.change)
}
