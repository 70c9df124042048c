package sim

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/invariant"
)

// The scenarios in this file, in scenario_copies.go and in scenario_otherclusters.go start machines
// through package lifecycle, and check the promises of docs/design/identity.md. Each seed picks one case.

func bootScenarios() []*Scenario {
	return []*Scenario{
		siteScenario("boot-founding", "empty nodes found a cluster or join it, while calls are lost or late and durable updates crash", operateFounding),
		siteScenario("boot-restoring", "members that were restored from one snapshot form overlapping majorities", operateRestoring),
		siteScenario("boot-copies", "a node starts on an old, cloned or empty directory, or returns after it was declared lost", operateCopies),
		siteScenario("boot-grown", "new nodes join an old copy, which then meets the intact nodes that have the same IDs", operateGrown),
		siteScenario("boot-foreign", "a node starts on the directory of another cluster, or is told to join one", operateForeign),
		siteScenario("boot-recovered", "lost nodes and old copies return beside a cluster that was recovered", operateRecovered),
	}
}

func bootMutants() []MutantCase {
	founding := []string{"boot-founding"}
	restoring, grown, recovered := []string{"boot-restoring"}, []string{"boot-grown"}, []string{"boot-recovered"}
	return []MutantCase{
		{Mutant: invariant.AcceptedListDropped, Scenarios: restoring, Seeds: 60},
		{Mutant: invariant.OwnListAccepted, Scenarios: restoring, Seeds: 60},
		{Mutant: invariant.TakenFounderAwaited, Scenarios: restoring, Seeds: 60},
		{Mutant: invariant.TieStallsRestore, Scenarios: restoring, Seeds: 60},
		{Mutant: invariant.SharedNameFounds, Scenarios: founding, Seeds: 100},
		{Mutant: invariant.ClonesCountOnce, Scenarios: founding, Seeds: 100},
		{Mutant: invariant.OwnEchoFounds, Scenarios: founding, Seeds: 100},
		{Mutant: invariant.WantedClusterIgnored, Scenarios: []string{"boot-foreign"}, Seeds: 40},
		{Mutant: invariant.LoneCopyUncalled, Scenarios: []string{"boot-copies"}, Seeds: 100},
		{Mutant: invariant.NamesakeLinked, Scenarios: grown, Seeds: 60},
		{Mutant: invariant.NamesakesCount, Scenarios: grown, Seeds: 200},
		{Mutant: invariant.OwnAddressHidesJoin, Scenarios: []string{"boot-foreign"}, Seeds: 60},
		{Mutant: invariant.AnyPeerRecovered, Scenarios: recovered, Seeds: 40},
		{Mutant: invariant.LostByPlanOnly, Scenarios: recovered, Seeds: 40},
		{Mutant: invariant.LoneCopyUnrelated, Scenarios: recovered, Seeds: 40},
	}
}

// sharedName has an IP address for each node, as the name of a headless service does.
const sharedName = "kvd" + port

func operateFounding(x *site) {
	founders := x.take(pick(x.World, 1, 2, 3, 3, 3, 4, 5))
	all := slices.Concat(founders, x.take(x.rng.IntN(3)))
	x.check = func() { x.checkOneCluster(func(*directory) bool { return true }) }
	pick(x.World, foundByLists, foundByLists, foundByLists, foundByOneName,
		foundWithClone, foundWithWipe)(x, founders, all)
}

// checkOneCluster checks that the selected directories are members of at most one cluster.
func (x *site) checkOneCluster(selected func(*directory) bool) {
	var first *directory
	for _, d := range x.directories {
		switch {
		case !d.store.IsMember() || !selected(d):
		case first == nil:
			first = d
		case first.store.Cluster != d.store.Cluster:
			x.violate("founders form one cluster", "", "%v and %v belong to different clusters", first, d)
		}
	}
}

// listFounders gives each machine its own list of the founders. An entry is a founder's advertised
// address, its IP address, or a name that also has an address at which nothing listens. A founder also
// lists the advertised addresses of the others, as rule L130 requires.
func (x *site) listFounders(founders, all []*machine) {
	for _, m := range all {
		var list []string
		for _, f := range founders {
			alias := fmt.Sprint("alias", f.id, port)
			x.names[alias] = []string{f.ip(), fmt.Sprint("10.0.1.", f.id)}
			if len(founders) == 1 && f == m { // a name does not let a node found a cluster alone
				alias = f.info().Address
			}
			entry := pick(x.World, f.info().Address, f.info().Address, f.ip()+port, alias)
			list = append(list, entry)
			if entry != f.info().Address && f != m && slices.Contains(founders, m) {
				list = append(list, f.info().Address)
			}
		}
		if !slices.Contains(founders, m) {
			list = list[x.rng.IntN(len(list)):]
		}
		x.setJoin([]*machine{m}, list...)
	}
}

// startInTrouble starts the machines in any order, under faults and partitions that last for a while.
func (x *site) startInTrouble(all []*machine, d ns) {
	x.beginTrouble()
	x.startWithin(pick(x.World, 10*ms, 300*ms, 4*s), all...)
	if x.chance(0.5) {
		x.partitionFor(d, all)
	} else {
		x.sleep(d)
	}
}

func foundByLists(x *site, founders, all []*machine) {
	x.listFounders(founders, all)
	x.startInTrouble(all, x.between(s, 8*s))
	x.endTrouble()
	x.awaitHealthy(all)
	x.verify(all)
}

// foundByOneName gives all nodes one name to join, whose addresses may be published late. They must
// form one cluster, at the latest once one of them has been started without --join.
func foundByOneName(x *site, _, all []*machine) {
	x.note("one name for all nodes")
	x.setJoin(all, sharedName)
	if x.chance(0.3) {
		x.note("own address beside the shared name")
		for _, m := range all {
			x.setJoin([]*machine{m}, sharedName, pick(x.World, m.info().Address, m.ip()+port))
		}
	}
	late := pick(x.World, 0, 4*s)
	for _, m := range all {
		x.after(x.upTo(late), func() { x.names[sharedName] = append(x.names[sharedName], m.ip()) })
	}
	x.startInTrouble(all, x.between(s, 6*s))
	x.endTrouble()
	x.sleep(callDelayMax + 2*s)
	if !slices.ContainsFunc(x.directories, func(d *directory) bool { return d.store.Cluster != 0 }) {
		if h := all[0].host; h != nil && h.life.Waits() == "" {
			x.fail("a waiting node says why", "machine %d has formed no cluster, and gives no reason", all[0].id)
		}
		x.stop(all[0])
		all[0].service.join = nil
		x.startWithin(0, all[0])
	}
	x.awaitHealthy(all)
	x.verify(all)
}

// foundWithClone starts two founders on copies of a directory that was opened once, as in the image of
// a virtual machine. The operator then empties one of them.
func foundWithClone(x *site, founders, all []*machine) {
	if len(founders) == 1 {
		foundByLists(x, founders, all)
		return
	}
	x.note("clone of an empty store")
	x.listFounders(founders, all)
	a, b := founders[0], founders[1]
	x.startWithin(0, a)
	x.sleep(ms)
	a.service.dir.intact = false
	b.service.dir = a.service.dir.copy(x.World)
	x.directories = append(x.directories, b.service.dir)
	x.startInTrouble(all, x.between(s, 5*s))
	x.endTrouble()
	x.stop(a, b)
	a.service.dir.intact = true
	b.service.dir = x.emptyDirectory()
	x.startWithin(s, a, b)
	x.awaitHealthy(all)
	x.verify(all)
}

// foundWithWipe empties a founder's directory in the middle. The others may then wait for good, and
// some may accept a second list, but only one cluster may serve.
func foundWithWipe(x *site, founders, all []*machine) {
	if len(founders) < 3 {
		foundByLists(x, founders, all)
		return
	}
	x.note("wipe during the founding")
	x.listFounders(founders, all)
	for _, m := range all {
		m.service.dir.intact = false
	}
	wiped := false
	x.check = func() {
		if !wiped && slices.ContainsFunc(x.directories, func(d *directory) bool { return d.store.Cluster != 0 }) &&
			x.chance(0.5) {
			d := x.emptyDirectory()
			wiped = true
			d.intact = false
			pick(x.World, founders...).exchange(d, x.upTo(300*ms))
		}
		x.checkOneCluster(func(d *directory) bool {
			return slices.ContainsFunc(x.writes, func(w write) bool { return w.by == d })
		})
	}
	x.startInTrouble(all, x.between(s, 6*s))
	x.endTrouble()
	x.sleep(6 * s)
	if len(x.writes) > 0 {
		x.verify(x.membersOf(x.writes[0].cluster))
	}
}

// membersOf returns the machines whose directories are members of a cluster.
func (x *site) membersOf(cluster uint64) []*machine {
	return slices.DeleteFunc(slices.Clone(x.machines), func(m *machine) bool {
		d := m.service.dir
		return d == nil || !d.store.IsMember() || d.store.Cluster != cluster
	})
}

// operateRestoring restores one snapshot on three or five etcd members. Node 1 of a cluster imports it as
// soon as it is a member, so only one cluster may have a node 1 (rule O11).
func operateRestoring(x *site) {
	if x.chance(0.15) {
		restoreBesideOldMembers(x)
		return
	}
	all := x.take(pick(x.World, 3, 5, 5, 5))
	x.restore(all, all)
	for _, m := range all {
		m.service.dir.intact = false // a founder of the cluster that has lost must give way
	}
	imports := func(d *directory) bool { return d.store.Node == 1 }
	x.check = func() { x.checkOneCluster(imports) }
	if len(all) == 5 && x.chance(0.6) {
		raceMajorities(x, all)
	} else {
		x.beginTrouble()
		x.trouble.lose[helloCall] = 0
		x.trouble.late[helloCall] = pick(x.World, 0, 0.01) // a majority must be heard for 5 s
		x.trouble.lose[formCall] = pick(x.World, 0, 0.3, 0.6)
		x.trouble.late[formCall] = pick(x.World, 0, 0.5)
		x.startWithin(pick(x.World, 300*ms, 4*s), all...)
		x.partitionFor(x.between(10*s, 20*s), all)
	}
	x.endTrouble()
	var importer *directory
	x.await("founders form a cluster", "a cluster to import the snapshot", func() bool {
		if i := slices.IndexFunc(x.directories, imports); i >= 0 {
			importer = x.directories[i]
		}
		return importer != nil || x.allListsGivenUp()
	})
	if importer == nil {
		x.note("no list has a majority")
		return
	}
	cluster := x.membersOf(importer.store.Cluster)
	for _, m := range cluster {
		m.service.dir.intact = true
	}
	x.awaitServing(all)
	x.verify(x.membersOf(importer.store.Cluster))
}

// allListsGivenUp reports whether several clusters have members, although their founding nodes have given
// up. Rule O11 then asks for another restore.
func (x *site) allListsGivenUp() bool {
	clusters := map[uint64]bool{}
	for _, d := range x.directories {
		if d.store.Forming() {
			return false
		}
		if d.store.IsMember() {
			clusters[d.store.Cluster] = true
		}
	}
	return len(clusters) > 1
}

// raceMajorities lets c begin to found a cluster with d and e, and holds its list until a has founded
// another. The letters are in the order of the addresses.
func raceMajorities(x *site, all []*machine) {
	x.note("race of two majorities")
	all = slices.SortedFunc(slices.Values(all), func(a, b *machine) int { return cmp.Compare(a.id, b.id) })
	a, b, c, d, e := all[0], all[1], all[2], all[3], all[4]
	x.isolate(a, b)
	x.trouble.delayed = c
	x.startWithin(300*ms, all...)
	x.awaitEvent(siteWaitMax, c.service.dir.store.Forming)
	x.net.mend()
	switch x.rng.IntN(4) {
	case 0: // a lists all five, and b sends that list back to it
		x.awaitEvent(siteWaitMax, a.service.dir.store.Forming)
		x.cutOff(b, d, e)
		x.awaitEvent(siteWaitMax, b.service.dir.store.IsMember)
		x.awaitEvent(2*s, a.service.dir.store.IsMember)
	case 1: // a lists all five, but d accepts the list of c, which does not reach e
		x.awaitEvent(siteWaitMax, a.service.dir.store.Forming)
		x.cutOff(d, a, b, e)
		x.cutOff(c, e)
	case 2: // b and d accept different lists while e is cut off
		x.awaitEvent(siteWaitMax, a.service.dir.store.Forming)
		x.cutOff(d, a, b)
		x.cutOff(e, a, b, c, d)
	default: // a lists b and e, and the list of c reaches d while d joins that cluster
		x.cutOff(c, a, b, e)
		x.cutOff(d, a)
		x.trouble.late[adminCall] = 0.5
		x.awaitEvent(20*s, func() bool { return len(b.service.dir.store.Peers) > 3 })
	}
	x.release()
	x.sleep(callDelayMax)
}

// restore gives some members of an etcd cluster a new directory with a snapshot.
func (x *site) restore(some, members []*machine) {
	x.setJoin(some, addressesOf(members)...)
	for _, m := range some {
		m.service.dir = x.emptyDirectory()
		m.service.dir.snapshot = "snapshot"
		m.service.etcdMember = true
	}
}

// restoreBesideOldMembers restores a snapshot on a bare majority. The others keep their old data.
func restoreBesideOldMembers(x *site) {
	x.note("restored beside old members")
	all := x.found(pick(x.World, 3, 5))
	x.stop(all...)
	for _, m := range all {
		m.service.dir.intact = false
		m.service.etcdMember = true
	}
	restored := all[:len(all)/2+1]
	x.restore(restored, all)
	for range 2 {
		x.startInAnyOrder(all...)
		x.awaitServing(restored)
		x.verify(restored)
		x.stop(all...)
	}
}
