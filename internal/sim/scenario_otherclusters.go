package sim

import "slices"

// The scripts in this file let nodes meet another cluster (rule L101).

func operateForeign(x *site) {
	ours, theirs := x.found(pick(x.World, 3, 3, 5)), x.found(pick(x.World, 1, 1, 3))
	cases := []func(*site, []*machine, []*machine){mountForeign, mountForeign, joinTheLarger, joinByID, loseAllVolumes}
	if len(theirs) == 1 {
		cases = append(cases, joinWithData)
	}
	pick(x.World, cases...)(x, ours, theirs)
	x.awaitHealthy(x.withJoined(theirs))
	x.verify(x.withJoined(theirs))
	x.verify(x.withJoined(ours))
}

// withJoined returns a cluster's founders and the machines that have joined it, which may lead by now.
func (x *site) withJoined(founders []*machine) []*machine {
	all := slices.Clone(founders)
	for _, m := range x.machines {
		d := m.service.dir
		if d != nil && d.store.Cluster == founders[0].service.dir.store.Cluster && !slices.Contains(all, m) {
			all = append(all, m)
		}
	}
	return all
}

// mountForeign starts one of our machines on a directory of the other cluster, and then corrects that.
func mountForeign(x *site, ours, theirs []*machine) {
	x.note("foreign directory")
	m, owner, others := ours[0], theirs[0], ours[1:]
	own, foreign := m.service.dir, owner.service.dir
	x.stop(m, owner)
	m.service.dir = foreign
	foreign.intact = false
	switch x.rng.IntN(3) {
	case 0:
		x.startWithin(0, m)
		x.awaitRefusal(x.now, m)
	case 1:
		x.note("cold start")
		x.stop(others...)
		x.startInAnyOrder(ours...)
	default:
		x.startInTrouble(ours, x.between(s, 8*s))
		x.endTrouble()
	}
	x.awaitServing(others)
	if len(theirs) == 1 { // with a working core of several nodes, it keeps running
		x.await("wrong directories are refused", foreign.name+" to exit", func() bool { return foreign.exit != nil })
	}
	x.stop(m)
	m.service.dir = own
	foreign.intact = true
	x.startWithin(s, m, owner)
	x.awaitHealthy(ours)
}

// joinWithData tells a single node, which has a cluster of its own, to join ours.
func joinWithData(x *site, ours, theirs []*machine) {
	x.note("single node told to join")
	m := theirs[0]
	x.stop(m)
	list := addressesOf(ours[:1+x.rng.IntN(2)])
	if x.chance(0.7) {
		list = append(list, m.info().Address)
	}
	x.setJoin(theirs, list...)
	x.sleep(ms) // for its last responses
	m.service.dir.intact = false
	x.startWithin(0, m)
	x.awaitRefusal(x.now, m)
	x.stop(m)
	m.service.join = nil
	m.service.dir.intact = true
	x.startWithin(0, m)
}

// joinTheLarger starts an empty node whose list also has one node of the other cluster.
func joinTheLarger(x *site, ours, theirs []*machine) {
	x.note("list with two clusters")
	added := x.take(1)
	x.setJoin(added, append(addressesOf(ours), theirs[0].info().Address)...)
	x.startWithin(0, added...)
	x.awaitHealthy(slices.Concat(ours, added))
}

// joinByID starts an empty node with the ID of the cluster that has the fewest addresses in its list.
func joinByID(x *site, ours, theirs []*machine) {
	x.note("list with two clusters and an ID")
	added := x.take(1)
	x.setJoin(added, append(addressesOf(ours), theirs[0].info().Address)...)
	added[0].service.clusterID = theirs[0].service.dir.store.Cluster
	x.startInTrouble(added, x.between(s, 4*s))
	x.endTrouble()
	x.awaitHealthy(slices.Concat(theirs, added))
}

// loseAllVolumes starts all our machines on empty directories, which must found no cluster (rule L131).
// All but one then get their volumes back.
func loseAllVolumes(x *site, ours, _ []*machine) {
	x.note("all volumes missing")
	x.stop(ours...)
	var own []*directory
	for _, m := range ours {
		own = append(own, m.service.dir)
		m.service.clusterID = m.service.dir.store.Cluster
		m.service.dir = x.emptyDirectory()
	}
	x.startInTrouble(ours, x.between(s, 4*s))
	x.endTrouble()
	x.sleep(2 * s)
	for i, m := range ours {
		if d := m.service.dir; d.store.Cluster != 0 {
			x.fail("--cluster-id forbids founding", "%v has founded cluster %016x", d, d.store.Cluster)
		}
		if i > 0 {
			m.exchange(own[i], x.upTo(2*s))
		}
	}
	x.awaitHealthy(ours)
}

// aftermath is a cluster that was recovered from a minority of its nodes.
type aftermath struct {
	*site
	survivors, lost []*machine
	lone            *directory // a copy from the time when the first lost node was alone
	before          *directory // the copy of the first survivor that the manual asks for
}

func operateRecovered(x *site) {
	all, stages := x.grow(pick(x.World, 3, 3, 5))
	x.stop(all...)
	k := &aftermath{site: x, lost: all[:len(all)/2+1], survivors: all[len(all)/2+1:], lone: stages[0]}
	for _, m := range k.lost {
		m.service.dir.intact = false
	}
	k.before = k.survivors[0].service.dir.copy(x.World)
	x.recover(k.survivors...)
	pick(x.World, k.returnLost, k.returnLost, k.returnLone, k.startCopyFromBefore, k.bootAll)()
}

func (k *aftermath) startSurvivors() {
	k.startWithin(100*ms, k.survivors...)
	k.awaitServing(k.survivors)
}

// returnLost starts the lost nodes beside the survivors, which may no longer state their former cluster.
func (k *aftermath) returnLost() {
	switch k.rng.IntN(3) {
	case 0:
		k.note("recovered twice")
		k.startSurvivors()
		k.stop(k.survivors...)
		k.recover(k.survivors...)
	case 1:
		k.note("recovery plan deleted")
		for _, m := range k.survivors {
			m.service.dir.recoveredFrom = 0
		}
	}
	k.note("lost nodes return")
	k.startSurvivors()
	since := k.now
	k.startInAnyOrder(k.lost...)
	k.awaitRefusal(since, k.lost...)
	k.verify(k.survivors)
}

// returnLone starts a lost node on a copy that is older than the survivors, and needs no other node.
func (k *aftermath) returnLone() {
	k.note("lone copy of a lost node")
	k.startSurvivors()
	m := k.lost[0]
	m.service.dir = k.lone
	k.startWithin(0, m)
	k.awaitRefusal(k.now, m)
	k.verify(k.survivors)
}

// startCopyFromBefore puts the copy from before the recovery in a survivor's place. The nodes that have
// joined since must still start.
func (k *aftermath) startCopyFromBefore() {
	k.note("copy from before the recovery")
	k.startSurvivors()
	cluster := k.add(k.add(k.survivors))
	k.awaitHealthy(cluster)
	k.stop(cluster...)
	cluster[0].service.dir = k.before
	k.startInAnyOrder(cluster...)
	k.awaitServing(cluster[1:])
	k.verify(cluster[1:])
}

// bootAll starts both clusters together. The old one may serve too, but never stops the new one.
func (k *aftermath) bootAll() {
	k.note("both clusters start")
	k.startInTrouble(slices.Concat(k.lost, k.survivors), k.between(s, 10*s))
	k.endTrouble()
	k.awaitServing(k.survivors)
	k.verify(k.survivors)
}
