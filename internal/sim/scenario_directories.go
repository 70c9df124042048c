package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// The scenarios in this file start nodes on the wrong data directory (docs/design/identity.md).

// witnessed rolls back one of the two nodes that hold the newest writes, while the other is down.
// The third node lacks those writes, and must not form a majority with the old copy. In half of the
// seeds, the intact directory is put back later.
func witnessed() *Scenario {
	c := rejoin()
	c.Name = "witnessed"
	c.About = "a node restarts on an old copy of its disks, and can reach only a peer that lags"
	c.Traps = nil
	c.Partitions = 2
	c.Duration = 20 * time.Second
	c.boots = true
	c.Load.Think = 60 * ms
	c.LoopsMax = 2
	c.Script.Act = func(w *World) {
		order := w.rng.Perm(3)
		x, y, z := w.machines[order[0]], w.machines[order[1]], w.machines[order[2]]
		old, intact := y.service.dir.copy(w), y.service.dir
		w.after(3*s, func() { z.crash(2500*ms + w.upTo(s)) })
		w.after(5*s, func() {
			x.crash(w.between(3*s, 5*s))
			y.exchange(old, w.upTo(s))
			if w.chance(0.5) {
				w.after(w.between(2*s, 12*s), func() { putBack(y, intact) })
			}
		})
	}
	return c
}

// putBack restarts a machine on its intact directory, once the old copy that has run in its place has
// given up its replicas (rule L96). The directory lacks the replicas that the copy has received since, so it
// is an older image in turn.
func putBack(m *machine, intact *directory) {
	if !m.w.phase.calm && m.service.dir.gaveUp {
		m.w.hist.counts["older image"]++
		m.exchange(intact, 20*ms)
	}
}

// unsuspected has crashes, torn writes and lost messages, none of which a witness may take for a
// rollback.
func unsuspected() *Scenario {
	c := general()
	c.Name = "unsuspected"
	c.About = "nodes crash with intact disks, and their peers must not mistake them for old copies"
	c.boots = true
	return c
}

// unmounted starts two of five nodes on empty directories, which then join as nodes 6 and 7. They
// are discarded, and the intact directories return unless the registry refuses them.
func unmounted() *Scenario {
	c := stage("unmounted", "two nodes start without their disks, and later with them", 0, nil)
	c.Nodes = 7
	c.Founders = 5
	c.Partitions = 8
	c.Duration = 30 * time.Second
	c.Load.Think = 200 * ms
	c.Node = func(n *node.Config) {
		n.Core.SuspectAfter = time.Second
		n.Core.OperatorPause = time.Second
	}
	c.Script.Act = func(w *World) {
		w.after(5*s, func() { // by then, the cluster has its newest version
			registry(w, func(t *kv.Topology) {
				shared := t.Partitions[1+w.rng.IntN(len(t.Partitions)-1)].Descriptor.Replicas
				(&unmounting{w: w, intact: []*machine{w.machine(shared[0].Node), w.machine(shared[1].Node)}}).begin()
			})
		})
	}
	return c
}

func registry(w *World, then func(*kv.Topology)) {
	w.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{}}, func(a answer) bool { return a.err == nil },
		func(a answer) { then(a.admin.Topology) })
}

// unmounting is the script of the scenario "unmounted". The intact machines share a partition.
type unmounting struct {
	w             *World
	intact, empty []*machine
}

func (u *unmounting) begin() {
	if !u.w.phase.calm {
		for _, m := range u.intact {
			m.crash(time.Hour.Nanoseconds())
		}
		u.join()
	}
}

// join starts the next empty node at the address of an intact one.
func (u *unmounting) join() {
	w := u.w
	if len(u.empty) == len(u.intact) {
		w.after(w.upTo(8*s), func() { registry(w, u.mount) })
		return
	}
	m := w.machines[w.cfg.Founders+len(u.empty)]
	m.address = u.intact[len(u.empty)].info().Address
	join := &kv.JoinCluster{Address: m.address, Locality: m.info().Locality, Nonce: m.info().Nonce}
	w.admin(&kv.AdminRequest{Join: join}, func(a answer) bool { return a.err == nil || w.phase.calm }, func(a answer) {
		if a.err == nil {
			u.empty = append(u.empty, m)
			m.dead = false
			m.start()
			u.join()
		}
	})
}

func (u *unmounting) mount(t *kv.Topology) {
	w := u.w
	if w.phase.calm {
		return
	}
	for i, m := range u.intact {
		if t.Nodes[m.id-1].Replaced {
			w.violate("needed nodes keep their IDs", "", "node %d was replaced, although a partition has no quorum without it", m.id)
		}
		u.empty[i].crash(0)
		u.empty[i].dead = true
		m.down = 0
		m.restartLater(w.upTo(s))
	}
	w.after(12*s, func() {
		registry(w, func(t *kv.Topology) {
			if i := slices.IndexFunc(u.empty, func(m *machine) bool { return !t.Nodes[m.id-1].Replaced }); i >= 0 &&
				!w.phase.calm {
				w.violate("discarded nodes are replaced", "", "node %d still counts, although the intact node has its address again", u.empty[i].id)
			}
		})
	})
}

func directoryMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.DisplacedEvicted, Scenarios: []string{"unmounted"}, Seeds: 2},
		{Mutant: invariant.DisplacedStays, Scenarios: []string{"unmounted"}, Seeds: 2},
		{Mutant: invariant.WitnessVolatile, Scenarios: []string{"witnessed"}, Seeds: 3},
		{Mutant: invariant.OutdatedVotes, Scenarios: []string{"witnessed"}, Seeds: 3},
		{Mutant: invariant.BranchesMixed, Scenarios: []string{"witnessed"}, Seeds: 20},
	}
}
