package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// jumpMax keeps jumps short. Clients pick old revisions uniformly, so many requests fall into a
// gap, like the requests of clients that have seen a lost history.
const jumpMax = 400

// revisionedRestore ends an import with a jump, as a restore does.
func revisionedRestore() *Scenario {
	c := revisionedImport()
	c.Name = "revised-restore"
	c.About = "the scenario revised-import, with a last page that skips revisions"
	c.Script.Act = func(w *World) { w.after(1500*ms, func() { w.importHistory(jumpMax) }) }
	return c
}

// revisionedJump makes a keyspace jump repeatedly under the load and faults of revised-once, so
// that jumps interact with receipts, pins, compactions and waiting watchers.
func revisionedJump() *Scenario {
	c := revisionedOnce()
	c.Name = "revised-jump"
	c.About = "the scenario revised-once, with watchers, in a keyspace whose revision jumps while it is in use"
	c.Load.Mix = []Share{{"objects", 2}, {"revise", 5}, {"lessee", 2}, {"lookups", 4}, {"watch", 4}, {"compact", 1}}
	restartGateways := c.Script.Act
	c.Script.Act = func(w *World) {
		restartGateways(w)
		x, jumper := w.spaces.revisioned[0], newClient(w, 2200, w.rng.Uint64())
		w.every(300*time.Millisecond, w.phase.endOf, func() {
			to := x.heard + kv.Revision(w.rng.IntN(jumpMax))
			jumper.revise(x, &kv.RevisionedRequest{Jump: &kv.Jump{To: to}},
				asking{node: jumper.somewhere()}, func(*revisioned.Op) {})
		})
	}
	c.Duration = 6 * time.Second
	return c
}

// revisionedRecreated keeps creating, writing and dropping a keyspace of one name (rule R40).
func revisionedRecreated() *Scenario {
	c := base("revised-recreated", "a revisioned keyspace is dropped and created again, and must not reuse any revision")
	c.Nodes = 4
	c.Load.Clients = 2
	c.LoopsMax = 2
	c.Duration = 15 * time.Second
	c.Process.Crash = 3 * time.Second
	c.Process.Pause = 5 * time.Second
	c.Links.Cut = 3 * time.Second
	c.Script.Act = func(w *World) {
		x := &recreations{w: w}
		w.every(20*time.Millisecond, w.phase.endOf, x.step)
		w.regularly(2*time.Second, w.phase.endOf, func() { w.transfer(kv.SystemPartition, w.contact()) })
	}
	return c
}

const recreatedName = "recreated"

// recreations holds the acknowledged writes of all keyspaces named recreatedName.
type recreations struct {
	w      *World
	writes []recreatedWrite
}

type recreatedWrite struct {
	keyspace kv.KeyspaceID
	revision kv.Revision
}

// step creates the keyspace if it is missing. Otherwise it drops it, moves its leader or writes to it.
func (x *recreations) step() {
	w := x.w
	w.send(w.contact(), nil, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: recreatedName}}, func(a answer) {
		switch n := w.rng.IntN(8); {
		case w.phase.calm:
		case a.err != nil && a.err.Kind == kv.NotFound:
			q := &kv.CreateKeyspace{Name: recreatedName, Scheme: kv.SchemeRevisioned}
			w.askCore(&kv.AdminRequest{CreateKeyspace: q})
		case a.err != nil || len(a.admin.Topology.Partitions) == 0:
		case n == 0:
			w.askCore(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: recreatedName}})
		case n == 1:
			w.transfer(a.admin.Topology.Partitions[0].Descriptor.Partition, w.contact())
		default:
			x.write(a.admin.Topology.Keyspaces[0], a.admin.Topology.Partitions[0].Descriptor)
		}
	})
}

// write puts a key, and checks that the order of the revisions agrees with that of the keyspaces.
func (x *recreations) write(k kv.Keyspace, d *kv.Descriptor) {
	w := x.w
	p, _ := w.leader(d.Partition)
	if p == nil {
		return
	}
	put := kv.Operation{Put: &kv.RevisionPut{Key: k.FullKey([]byte("k")), Value: w.value()}}
	t := &kv.Transaction{Then: one(put)}
	q := &kv.Request{
		Partition: d.Partition, Generation: d.Generation,
		Revisioned: &kv.RevisionedRequest{Transaction: t},
	}
	w.send(p.m.id, q, nil, func(a answer) {
		if a.err != nil {
			return
		}
		revision := a.response.Revisioned.Revision
		for _, o := range x.writes {
			if o.keyspace < k.ID && o.revision >= revision || o.keyspace > k.ID && o.revision <= revision {
				w.violate("revisions are not reused", "",
					"keyspace %d has a write at revision %d, and keyspace %d of the same name has one at %d",
					o.keyspace, o.revision, k.ID, revision)
			}
		}
		x.writes = append(x.writes, recreatedWrite{k.ID, revision})
		if k.Recreated != 0 {
			w.hist.counts["writes to a recreated keyspace"]++
		}
	})
}

// gapMutants returns the planted bugs for rules R29 to R31, and R40.
func gapMutants() []MutantCase {
	jump, restore := []string{"revised-jump"}, []string{"revised-restore"}
	return []MutantCase{
		{Mutant: invariant.GapUnrecorded, Scenarios: restore, Seeds: 5},
		{Mutant: invariant.GapForgotten, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.GapReadLocally, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.GapReadInWrite, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.GapWatched, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.RingAcrossGap, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.FloorUnsent, Scenarios: []string{"revised-recreated"}, Seeds: 3},
		{Mutant: invariant.FloorAhead, Scenarios: []string{"revised-recreated"}, Seeds: 50},
	}
}
