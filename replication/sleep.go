package replication

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvd-db/kvd/kv"
)

// wake resumes the Raft ticks of a sleeping leader (L25).
func (g *Group) wake() {
	if g.status.role == Leader && !g.lead.awake {
		g.lead.awake = true
		g.set.addAwake(g)
	}
}

// wakeLeaders wakes every leader that has a replica on the given event loop of p's node. It is
// called when that loop's support starts, expires or changes epoch (L27, L28).
func (s *Set) wakeLeaders(p *pair, loop int) {
	for _, g := range s.groups {
		if g.status.role == Leader && (loop == allLoops || g.id.Loop(len(p.promises)) == loop) &&
			g.hasReplicaOn(p.node) {
			g.wake()
		}
	}
}

// canSleep reports whether the leader has no work left. Every replica on a supporting node must
// have the whole log, know that it is committed, and be bound to this leader under the current
// epoch (L26). A sleeping leader sends nothing, so whatever a follower lacks now it would lack
// until the next wake-up. An unbound follower would also keep ticking, and campaign when its
// election timeout passes.
func (g *Group) canSleep(bs raft.BasicStatus) bool {
	now := g.set.env.Now()
	last := g.log.view.LastIndex()
	switch {
	case g.LeaseUntil() <= now, g.joint(), bs.LeadTransferee != 0,
		g.lead.confirm.awaitsRaft(), !g.Idle(),
		kv.LogIndex(bs.GetCommit()) != last, kv.LogIndex(bs.Applied) != last, g.applied != last:
		return false
	}
	sleep := true
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == uint64(g.replica) || !sleep {
			return
		}
		epoch, _, ok := g.set.support.supported(now, g.nodeOf(kv.ReplicaID(id)), g.id)
		if !ok {
			// The replica's node is down. When it returns, its new promise of support wakes this
			// leader.
			return
		}
		m := g.lead.lease.ackOf(kv.ReplicaID(id))
		sleep = pr.State == tracker.StateReplicate && kv.LogIndex(pr.Match) == last &&
			m != nil && m.term == g.status.term && m.epoch == epoch && m.commit == last
	})
	return sleep
}

// Asleep reports whether the replica is a sleeping leader, which needs no ticks and sends no
// messages.
func (g *Group) Asleep() bool { return g.status.role == Leader && !g.lead.awake }
