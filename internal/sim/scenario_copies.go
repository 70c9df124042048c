package sim

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// mistake is a cluster in which one machine, the victim, gets the wrong directory.
type mistake struct {
	*site
	cluster []*machine
	victim  *machine
	others  []*machine
	own     *directory // the victim's intact directory
	old     *directory // a copy of it, which all other nodes know to be outdated
}

func operateCopies(x *site) {
	k := &mistake{site: x}
	size := pick(x.World, 3, 3, 5)
	var stages []*directory
	if x.chance(0.65) {
		k.cluster, stages = x.grow(size)
		stages = append(stages, stages[0], stages[0])
	} else {
		k.cluster = x.found(size)
	}
	k.victim = k.cluster[0]
	k.others = k.cluster[1:]
	k.own = k.cluster[0].service.dir
	k.old = pick(x.World, append(stages, k.own.copy(x.World))...)
	x.awaitWitnesses()
	cases := []func(){k.rollBack, k.rollBack, k.returnAfterLoss, k.cloneBeside, k.unmount, k.moveAll}
	if len(k.old.store.Peers) == 1 {
		cases = append(cases, k.returnUnasking, k.returnUnasking)
	}
	pick(x.World, cases...)()
}

// stopVictim stops the victim, and waits until the others serve without it.
func (k *mistake) stopVictim() {
	k.stop(k.victim)
	k.awaitServing(k.others)
}

// inspect starts the copy on a spare machine without --join, as an operator would to look at its data.
func (k *mistake) inspect() {
	k.note("copy started alone")
	spare := k.take(1)[0]
	spare.service.dir = k.old
	k.old.apart = true
	if k.chance(0.5) {
		k.isolate(spare)
	}
	k.startWithin(0, spare)
	k.sleep(k.between(300*ms, 3*s))
	k.stop(spare)
	k.net.heal()
	k.old.exit = nil
}

// startCopy starts the old copy on a machine, beside the running nodes or in a cold start of all. It may
// serve by itself only if it and all of them can miss each other.
func (k *mistake) startCopy(m *machine, running []*machine) {
	m.service.dir = k.old
	k.old.apart = false
	k.setJoin([]*machine{m}, addressesOf(k.cluster)...)
	if k.chance(0.35) {
		k.note("copy without --join")
		m.service.join = nil
		k.old.apart = m != k.victim || m.service.unplugged // otherwise a call arrives in time (rule L132)
	}
	switch k.rng.IntN(4) {
	case 0:
		k.note("cold start")
		k.old.apart = true
		k.stop(running...)
		k.startInAnyOrder(append(slices.Clone(running), m)...)
	case 1:
		k.old.apart = true
		k.beginTrouble()
		k.startWithin(0, m)
		k.partitionFor(k.between(s, 8*s), append(slices.Clone(running), m))
		k.endTrouble()
	default:
		k.startWithin(0, m)
	}
}

// finish checks that the intact nodes still start beside the copy on m, and that no write is lost.
func (k *mistake) finish(cluster []*machine, holders ...*machine) {
	k.awaitServing(cluster)
	restarted := pick(k.World, except(cluster, holders...)...)
	restarted.crash(k.upTo(s))
	k.await("intact nodes keep running", "an intact node to start again", func() bool {
		return restarted.alive() != nil
	})
	k.awaitServing(cluster)
	k.verifyKept(k.verify(cluster), holders...)
}

// rollBack starts the victim on its old copy, which must exit or be rebuilt.
func (k *mistake) rollBack() {
	k.note("rollback")
	k.stopVictim()
	if k.chance(0.4) {
		k.inspect()
	}
	k.startCopy(k.victim, k.others)
	k.await("old copies exit or are rebuilt", k.old.name+" to exit or to be rebuilt", func() bool {
		return k.old.exit != nil || k.old.gaveUp && k.healthy(k.cluster)
	})
	if k.old.exit != nil {
		k.finish(k.others, k.victim)
	} else {
		k.finish(k.cluster, k.victim)
	}
}

// loseVictim replaces the victim and declares it lost. It returns the cluster's machines.
func (k *mistake) loseVictim() []*machine {
	k.stopVictim()
	rest := k.add(k.others)
	k.declareLost(rest, k.own.store.Node)
	k.awaitHealthy(rest)
	k.awaitWitnesses()
	return rest
}

// returnUnasking starts a lost node at its address, on a copy that knows no peers and without --join.
// The others must call it before it votes (rule L132).
func (k *mistake) returnUnasking() {
	k.note("return of a lost node that has nobody to ask")
	k.victim.service.unplugged = false
	rest := k.loseVictim()
	k.victim.service.dir = k.old
	k.victim.service.join = nil
	k.startWithin(3*s, k.victim)
	k.awaitRefusal(k.now, k.victim)
	k.finish(rest, k.victim)
}

// returnAfterLoss starts a lost node again, on its old copy or on its last directory.
func (k *mistake) returnAfterLoss() {
	k.note("return of a lost node")
	rest := k.loseVictim()
	if k.chance(0.2) {
		k.old = k.own
		k.own.intact = false
		k.own.stale = true
	}
	m := pick(k.World, k.victim, k.victim, k.take(1)[0])
	k.startCopy(m, rest)
	if m.service.join != nil || m == k.victim {
		k.await("wrong directories are refused", k.old.name+" to exit", func() bool { return k.old.exit != nil })
	}
	k.finish(rest, m)
}

// cloneBeside starts the copy on another machine, while the victim runs.
func (k *mistake) cloneBeside() {
	k.note("clone beside its original")
	m := k.take(1)[0]
	m.service.dir = k.old
	k.setJoin([]*machine{m}, addressesOf(k.cluster)...)
	k.startWithin(0, m)
	k.awaitRefusal(k.now, m)
	k.finish(k.cluster, m)
}

// unmount starts the victim on an empty directory, and later on its own, which the cluster accepts only
// while it needs that node (rule L92).
func (k *mistake) unmount() {
	k.note("empty directory")
	k.stopVictim()
	empty := k.emptyDirectory()
	k.victim.service.dir = empty
	k.own.intact = false
	k.startInTrouble([]*machine{k.victim}, k.between(s, 6*s))
	k.stop(k.victim)
	k.endTrouble()
	k.victim.service.dir = k.own
	k.startWithin(0, k.victim)
	k.await("displaced nodes return or exit", k.own.name+" to return or to exit", func() bool {
		return k.own.exit != nil || k.healthy(k.cluster)
	})
	if k.own.exit != nil {
		k.stop(k.victim)
		k.victim.service.dir = empty
		k.startWithin(0, k.victim)
		k.awaitHealthy(k.cluster)
	}
	k.verify(k.cluster)
}

// moveAll restarts all intact directories at other addresses, some of which their peers had before.
func (k *mistake) moveAll() {
	k.note("all addresses change")
	k.stop(k.cluster...)
	var dirs []*directory
	for _, m := range k.cluster {
		dirs = append(dirs, m.service.dir)
	}
	moved := shuffled(k.World, slices.Concat(k.cluster, k.take(k.rng.IntN(4))))[:len(dirs)]
	for i, m := range moved {
		m.service.dir = dirs[i]
	}
	k.setJoin(moved, addressesOf(moved)...)
	k.startInTrouble(moved, k.between(s, 6*s))
	k.endTrouble()
	k.awaitHealthy(moved)
	k.verify(moved)
}

// operateGrown lets one or two new nodes join a copy from the time when the victim was alone. They get
// the IDs of intact nodes, and can serve for good, but must not stop those nodes (rule L99).
func operateGrown(x *site) {
	cluster, stages := x.grow(pick(x.World, 3, 3, 3, 5))
	k := &mistake{site: x, victim: cluster[0], others: cluster[1:], old: stages[0]}
	x.awaitWitnesses()
	x.stop(k.victim)
	x.isolate(k.victim, x.unused[0], x.unused[1])
	k.victim.service.dir = k.old
	k.old.apart = true
	if x.chance(0.5) {
		k.victim.service.join = nil
	}
	x.startWithin(0, k.victim)
	grown := x.add(cluster[:1])
	if x.chance(0.5) {
		x.note("copy has grown by two")
		grown = x.add(grown)
	}
	x.sleep(x.upTo(4 * s))
	var restarted []*machine
	for _, side := range [][]*machine{k.others, grown} {
		restarted = append(restarted, side[:pick(x.World, 0, 1, len(side), len(side))]...)
	}
	x.stop(restarted...)
	for _, m := range grown[1:] {
		d := m.service.dir
		if !slices.ContainsFunc(k.old.store.Peers, func(n kv.NodeInfo) bool { return n.Nonce == d.store.Nonce }) {
			x.note("copy has not stored a new node") // it can then take the intact node for that one
			d.stale = true
			d.copied = true
		}
	}
	x.net.heal()
	x.startInAnyOrder(restarted...)
	x.sleep(4 * s)
	k.finish(k.others, grown...)
}
