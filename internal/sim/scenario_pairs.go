package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// pairScriptMax is how long the script of the scenario "pair" may take.
const pairScriptMax = 50 * time.Second

// pair grows a cluster from one node to three. Each new node fails while it receives its replicas, for
// longer than the limit on write gaps (rules Z21 and Z22).
func pair() *Scenario {
	c := stage("pair", "a cluster grows from one node to three, and each new node fails while it catches up", 4*time.Second, nil)
	c.Nodes = 3
	c.Founders = 1
	c.Partitions = 6
	c.Revisioned = 1
	c.Network.Chunk = 30 * ms
	c.Load.Think = 200 * ms
	c.Duration = pairScriptMax
	c.Script.Act = func(w *World) {
		finished := false
		// Simulated founders begin at the floor, where a pair keeps one copy.
		upgraded := func(a answer) bool { return a.err == nil && a.admin.Topology.Version >= kv.VersionSafeDefaults }
		w.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{}}, upgraded, func(answer) {
			growTo(w, 2, func() {
				growTo(w, 3, func() {
					finished = true
					w.machines[w.rng.IntN(3)].crash(memberOutage)
				})
			})
		})
		w.after(w.phase.endOf-w.now-ms, func() {
			if !finished && w.cfg.Duration >= pairScriptMax {
				w.violate("clusters grow", "", "the cluster has not become healthy with three nodes")
			}
		})
	}
	return c
}

// growTo starts node id, crashes it before it has all replicas, and waits for a healthy cluster.
func growTo(w *World, id kv.NodeID, then func()) {
	m := w.machine(id)
	join := &kv.AdminRequest{
		Join: &kv.JoinCluster{Address: m.info().Address, Locality: m.info().Locality, Nonce: m.info().Nonce},
	}
	w.admin(join, func(a answer) bool { return a.err == nil }, func(answer) {
		m.dead = false
		m.start()
		crashAt := w.now + w.upTo(5*s)
		var watch func()
		watch = func() {
			switch lacks, votes := progressOf(w, m); {
			case w.phase.calm:
			case lacks && !votes && w.now < crashAt:
				w.after(5*ms, watch)
			case lacks:
				m.crash(memberOutage)
				w.after(memberOutage, func() { awaitCopies(w, int(id), then) })
			default:
				awaitCopies(w, int(id), then)
			}
		}
		watch()
	})
}

// progressOf reports whether m lacks the data of a partition of node 1, and whether it has a vote in one.
func progressOf(w *World, m *machine) (lacks, votes bool) {
	first, p := w.machine(1).alive(), m.alive()
	if first == nil || p == nil {
		return true, false
	}
	all, err := first.applier.engine.Replicas()
	if err != nil {
		w.fatal(first, "listing the replicas", err)
	}
	for _, r := range all {
		own, ok, _ := p.applier.engine.ReplicaState(r.Descriptor.Partition)
		member, _ := r.Descriptor.ReplicaOn(m.id)
		lacks, votes = lacks || !ok || own.Applied == 0, votes || member.Role == kv.RoleVoter
	}
	return lacks, votes
}

// awaitCopies waits until the cluster is healthy, and checks that every node then votes in every partition.
func awaitCopies(w *World, nodes int, then func()) {
	healthy := func(a answer) bool { return a.err == nil && len(a.admin.Status.Unhealthy) == 0 }
	w.admin(&kv.AdminRequest{Status: &kv.StatusQuery{}}, healthy, func(answer) {
		w.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{}},
			func(a answer) bool { return a.err == nil }, func(a answer) {
				for _, p := range a.admin.Topology.Partitions {
					d := p.Descriptor
					if len(d.Replicas) != nodes ||
						slices.ContainsFunc(d.Replicas, func(r kv.Replica) bool { return r.Role != kv.RoleVoter }) {
						w.violate("every node has a copy", "", "%d nodes are healthy, but partition %d has the replicas %v", nodes, d.Partition, d.Replicas)
					}
				}
				if !w.phase.calm {
					then()
				}
			})
	})
}

func pairMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.PairKeepsOneCopy, Scenarios: []string{"pair"}, Seeds: 2},
		{Mutant: invariant.NewcomerVotesEarly, Scenarios: []string{"pair"}, Seeds: 10},
	}
}
