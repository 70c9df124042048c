package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// thinDelay returns the lane of a message on a thin link, and how long it waits for the bandwidth. The
// urgent lane is a connection of its own, whose few bytes never wait (L8).
func (l *link) thinDelay(now ns, bytes int, m *node.Message) (lane int, wait ns) {
	if m.TakesUrgentLane() {
		return 0, 0
	}
	l.drained = max(l.drained, now) + ns(bytes)*s/ns(l.thin)
	return 1, l.drained - now
}

// thinLink has a follower catch up over a thin link, while the other follower is down. No proposal can
// commit until the follower has the whole log, and no other leader could do better.
func thinLink() *Scenario {
	const (
		bytesPerSecond = 50_000
		away           = 15 * s // the follower misses what its link carries in about seven seconds
	)
	c := grayLeader("thin-link", "a follower that the quorum needs catches up over a thin link", 1, 9*time.Second, func(w *World, leader *machine) {
		behind, other := w.machine(leader.id%3+1), w.machine((leader.id+1)%3+1)
		behind.crash(away)
		w.after(away, func() {
			if w.chance(0.75) { // otherwise the core may have to elect a leader over the thin link
				w.transfer(kv.SystemPartition, leader.id)
			}
			for _, m := range []*machine{leader, other} {
				w.net.link(m.id, behind.id).thin = bytesPerSecond
			}
		})
		w.after(away+s, func() {
			w.spent = spending{}
			other.crash(w.phase.endOf - w.now)
			w.keepsLeader(w.traps.partitions[0], w.phase.endOf-ms)
		})
		w.after(w.phase.endOf-w.now, func() {
			for _, id := range []kv.NodeID{leader.id, other.id} {
				w.net.link(id, behind.id).thin = 0
			}
		})
	})
	c.Load.Mix = []Share{{"register", 1}}
	c.Load.Clients = 4
	c.Load.Think = 100 * ms
	c.Load.ValueBytes = 2000
	c.Load.CopyTimeout = 3 * s
	c.Load.TimeoutMin = 30 * s
	c.Load.TimeoutMax = 34 * s
	c.Node = func(n *node.Config) {
		n.LogKeepBytes = 2 << 20
		n.Flow.MessageBytesMax = 256 << 10
	}
	c.Duration = 32 * time.Second
	return c
}

// keepsLeader checks that a partition's present leader still leads in the same term at the given time.
func (w *World) keepsLeader(id kv.PartitionID, until ns) {
	_, before := w.leader(id)
	w.after(until-w.now, func() {
		if _, after := w.leader(id); after != before {
			w.violate("leader changes", "", "the leader of partition %d in term %d has fallen", id, before)
		}
	})
}

func thinLinkMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.BeatsQueued, Scenarios: []string{"thin-link"}, Seeds: 3},
		{Mutant: invariant.ProbesRepeated, Scenarios: []string{"thin-link"}, Seeds: 3},
		{Mutant: invariant.QuorumAbandoned, Scenarios: []string{"thin-link"}, Seeds: 6},
	}
}
