package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// regionScenarios returns the scenarios that check where leaders are in a cluster across regions.
func regionScenarios() []*Scenario {
	return []*Scenario{
		regionsNear(), regionsFive(), regionsPreferred(), regionsClients(),
		regionsKept(), regionsStopping(), lastingRegions(),
		regionsFailing("regions-failing", "the preferred region keeps failing", "region=a"),
		regionsFailing("regions-flapping", "a region that is near a majority keeps failing, and none is preferred", ""),
	}
}

// regionalAttempt is the shortest timeout of an attempt. It exceeds two of the longest round trips.
const regionalAttempt = 500 * ms

// unequalRegions returns three regions, of which a and b are neighbors.
func unequalRegions(regions string) geography {
	return geography{
		regions:    regions,
		roundTrips: map[string]ns{"ab": 20 * ms, "ac": 110 * ms, "bc": 100 * ms},
		jitter:     0.2, clients: 'a',
	}
}

// regional returns a scenario with a light load, in which only the script causes faults. Each seed
// has its own distances. The script starts once they have been measured.
func regional(name, about, regions string, duration ns, script func(*regionWatch)) *Scenario {
	const measured = 15 * s
	c := base(name, about)
	c.Nodes = len(regions)
	c.geography = unequalRegions(regions)
	c.Routes = true
	c.LoopsMax = 2
	c.Revisioned = 1
	c.Capacity = 100_000
	c.Duration = time.Duration(measured + duration + s)
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us, Spike: 0.002, SpikeMax: 60 * ms}
	c.Clients = ClientFaults{}
	c.Process.Flush = 20 * time.Second
	c.Load.Clients = 1
	c.Load.Think = s
	c.Load.Mix = []Share{{"transfer", 1}, {"register", 1}}
	c.Load.copyTimeoutMin = regionalAttempt
	c.Script.Act = func(w *World) {
		g := &w.cfg.geography
		near, far := w.between(12*ms, 30*ms), w.between(80*ms, 150*ms)
		g.roundTrips = map[string]ns{"ab": near, "ac": far + w.upTo(near), "bc": far}
		g.jitter = pick(w, 0, 0.1, 0.3)
		x := &regionWatch{w: w}
		w.regions = x
		x.startTimers(400 * ms)
		x.after(measured, func() { script(x) })
	}
	return c
}

// trips returns the latency of a request that makes a number of round trips between two regions.
func (x *regionWatch) trips(count int, a, b region) ns {
	g := &x.w.cfg.geography
	return localWork + ns(float64(count)*float64(g.roundTrip(a, b))*(1+g.jitter))
}

// restartAll restarts the nodes in a random order, one every restartEvery.
func (x *regionWatch) restartAll(then func()) {
	w := x.w
	for i, n := range w.rng.Perm(len(w.machines)) {
		x.after(ns(i)*restartEvery, func() { w.machines[n].crash(w.upTo(4 * s)) })
	}
	x.after(ns(len(w.machines))*restartEvery, then)
}

const restartEvery = 12 * s

// fail takes a region down for d, by a crash of its nodes or by a cut of all its links.
func (x *regionWatch) fail(r region, d ns) {
	w, g := x.w, &x.w.cfg.geography
	crashes := w.chance(0.5)
	for _, m := range w.machines {
		for _, o := range w.machines {
			if !crashes && g.regionOf(m.id) == r && g.regionOf(o.id) != r {
				w.net.cutBoth(m.id, o.id, d, false)
			}
		}
		if crashes && g.regionOf(m.id) == r {
			m.crash(d)
		}
	}
}

// moveLeader does what kvcli move-leader does, or with keep, what etcd's MoveLeader does.
func (x *regionWatch) moveLeader(id kv.PartitionID, to kv.NodeID, keep bool) {
	p, _ := x.w.leader(id)
	if p != nil {
		x.w.send(p.m.id, nil, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: id, To: to, Keep: keep}},
			func(answer) {})
	}
	if p == nil || p.m.id != to {
		x.after(s, func() { x.moveLeader(id, to, keep) })
	}
}

// misplace moves all leaders to a node, the core's first, and checks that they stay for most of a
// minute.
func (x *regionWatch) misplace(to kv.NodeID) {
	x.moveLeader(kv.SystemPartition, to, false)
	x.after(5*s, func() {
		for _, id := range x.partitions()[1:] {
			x.moveLeader(id, to, x.w.chance(0.5))
		}
	})
	x.after(10*s, func() {
		since := x.w.now
		x.after(52*s, func() {
			x.checkMoves(since, 0, func(region) bool { return true })
			x.checkAdvice(true)
		})
	})
}

// regionsNear has two nodes near the clients, and one far away. No locality reveals that.
func regionsNear() *Scenario {
	c := regional("regions-near", "leaders leave the one distant node, after restarts or an administrator's moves", "aac",
		3*restartEvery+placedMax+stayFor, func(x *regionWatch) {
			x.restartAll(func() {
				if x.w.chance(0.5) {
					x.misplace(3)
				}
				x.checkSettles("a", localWork)
			})
		})
	c.geography.unnamed = true
	c.Partitions = 2
	c.HashPartitions = 6 // these are idle, so their leaders are placed by count
	return c
}

// regionsFive loses one of three regions. A put then travels between the two neighbors at most
// three times: to the leader, to the oracle, and to a follower.
func regionsFive() *Scenario {
	const outage = 30 * s
	return regional("regions-five", "five nodes in three regions at unequal distances, of which one is lost and returns", "aabbc",
		outage+placedMax+stayFor, func(x *regionWatch) {
			x.fail(pick[region](x.w, 'a', 'b', 'c'), outage)
			x.after(outage-10*s, func() {
				if p := x.w.machine(5).alive(); p != nil && x.w.chance(0.5) {
					x.moveLeader(kv.SystemPartition, 5, false)
				}
			})
			x.after(outage, func() { x.checkSettles("ab", x.trips(4, 'a', 'b')) })
		})
}

// regionsPreferred has its clients in the region that is far from a majority, and prefers it.
func regionsPreferred() *Scenario {
	const outage = 30 * s
	c := regional("regions-preferred", "the leaders return to a distant, preferred region after its outage", "abbcc",
		placedMax+outage+placedMax+stayFor, func(x *regionWatch) {
			x.after(placedMax, func() {
				x.checkPlaced("c")
				x.after(s, func() { x.fail('c', outage-s) })
				x.after(outage, func() { x.checkSettles("c", x.trips(2, 'b', 'c')) })
			})
		})
	c.geography.clients = 'c'
	c.Partitions = 4
	c.configure(func(n *node.Config) { n.Core.PreferLeaders = "region=c" })
	return c
}

// regionsFailing lets region a fail again and again. The core's leader may leave it, and then leave
// region c. Under its last one, each other leader may go to region a three times, because the fourth
// move waits for longer than the region stays up.
func regionsFailing(name, about, prefer string) *Scenario {
	const failing, returnsMax = 300 * s, 3
	c := regional(name, about, "abc", failing, func(x *regionWatch) {
		w, up, downMax := x.w, x.w.between(14*s, 45*s), pick(x.w, 2*s, 10*s)
		var cycle func()
		cycle = func() {
			down := w.between(s, downMax)
			x.fail('a', down)
			x.after(down+up, cycle)
		}
		x.fail('a', 10*s)
		x.after(10*s+up, cycle)
		since := w.now
		x.after(failing, func() {
			w.hist.counts["placements checked"]++
			ofCore := slices.DeleteFunc(slices.Clone(x.elections), func(e election) bool {
				return e.partition != kv.SystemPartition || e.at < since
			})
			for _, e := range ofCore {
				since = e.at
				if e.node == 1 || len(ofCore) > 2 {
					w.violate("leaders move rarely", "", "the core has had %d new leaders, of which one was node %d",
						len(ofCore), e.node)
				}
			}
			x.checkMoves(since, returnsMax, func(r region) bool { return r == 'a' })
		})
	})
	c.Partitions = 4
	c.configure(func(n *node.Config) { n.Core.PreferLeaders = prefer })
	return c
}

// regionsClients has clients in the distant region that declare their locality, and mostly read.
func regionsClients() *Scenario {
	c := regional("regions-clients", "a leader stays on the distant node because its clients wait less there", "aac",
		placedMax+stayFor, func(x *regionWatch) {
			w := x.w
			x.startTimer("a get", 40*ms, func(c *client, done func(bool)) {
				c.read([]kv.Key{w.key(0, "pin", 1)}, readOpts{timeout: requestMax}, func(o *check.Op) {
					done(o.Result == check.Done)
				})
			})
			x.after(placedMax, func() {
				since := w.now
				x.after(stayFor, func() {
					w.hist.counts["placements checked"]++
					x.checkLatency(since, "a get", localWork)
					x.checkMoves(since, 1, func(region) bool { return true })
				})
			})
		})
	c.geography.clients = 'c'
	c.geography.declared = true
	c.Partitions = 1
	c.Leases = true // otherwise its reads would wait for the other region anyway
	return c
}

// regionsKept puts the leaders of several etcd keyspaces on one node. The core's next leader must
// learn that they stay.
func regionsKept() *Scenario {
	c := regional("regions-kept", "leaders stay where etcd's MoveLeader has put them, however uneven the counts are", "aac",
		20*s+stayFor, func(x *regionWatch) {
			w := x.w
			for _, k := range w.spaces.revisioned {
				x.moveLeader(k.partition, 1, true)
			}
			x.after(10*s, func() {
				if p, _ := w.leader(kv.SystemPartition); p != nil && w.chance(0.5) {
					x.moveLeader(kv.SystemPartition, p.m.id%2+1, false)
				}
			})
			x.after(20*s+stayFor, func() {
				w.hist.counts["placements checked"]++
				for _, k := range w.spaces.revisioned {
					if p, _ := w.leader(k.partition); p == nil || p.m.id != 1 {
						w.violate("leaders are well placed", "",
							"the leader of the keyspace %s has left node 1", k.Name)
					}
				}
			})
		})
	c.Revisioned = 4
	c.Partitions = 1
	return c
}

// regionsStopping shuts down a near node that leads everything.
func regionsStopping() *Scenario {
	return regional("regions-stopping", "a node that shuts down hands its leaders to its neighbor",
		"caa", 15*s, func(x *regionWatch) {
			for _, id := range x.partitions() {
				x.moveLeader(id, 2, false)
			}
			x.after(10*s, func() {
				p := x.w.machine(2).alive()
				p.every(fromAnywhere, func(n *node.Node, now kv.Instant) { n.Drain(now) })
				x.after(2*s, func() {
					x.checkPlaced("a")
					p.m.crash(s)
				})
			})
		})
}

// lastingRegions makes faults permanent in three regions. Relays then change the distances.
func lastingRegions() *Scenario {
	c := lastingOn(5, "lasting-regions", "the scenario lasting-five in three regions at unequal distances")
	c.geography = unequalRegions("aabbc")
	c.Capacity = 100_000
	c.Lasting.settling = placedMax
	c.Load.copyTimeoutMin = regionalAttempt
	return c
}

func regionMutants() []MutantCase {
	near, preferred := []string{"regions-near"}, []string{"regions-preferred"}
	return []MutantCase{
		{Mutant: invariant.DistantLeads, Scenarios: near, Seeds: 6},
		{Mutant: invariant.DistantCoreStays, Scenarios: near, Seeds: 6},
		{Mutant: invariant.CountsIgnoreRegions, Scenarios: near, Seeds: 3},
		{Mutant: invariant.ReturnsAtOnce, Scenarios: near, Seeds: 6},
		{Mutant: invariant.SuccessorDistant, Scenarios: []string{"regions-stopping"}, Seeds: 3},
		{Mutant: invariant.ClientsIgnored, Scenarios: []string{"regions-clients"}, Seeds: 6},
		{Mutant: invariant.PreferenceIgnored, Scenarios: preferred, Seeds: 2},
		{Mutant: invariant.ReturnsEagerly, Scenarios: []string{"regions-failing"}, Seeds: 3},
		{Mutant: invariant.ShortOutagesUnseen, Scenarios: []string{"regions-failing"}, Seeds: 6},
		{Mutant: invariant.CountsCrossEagerly, Scenarios: []string{"regions-flapping"}, Seeds: 6},
		{Mutant: invariant.KeptLeaderMoves, Scenarios: []string{"regions-kept"}, Seeds: 3},
	}
}
