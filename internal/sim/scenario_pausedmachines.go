package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// pausedMachineScenarios pause whole machines together with their clocks, as a hypervisor does. Such
// a machine cannot notice the pause, so its leases seem to hold (rule L19).
func pausedMachineScenarios() []*Scenario {
	leader := paused()
	leader.Name = "suspended"
	leader.About = "a leader's machine pauses together with its clocks, and clients read there afterwards"
	leader.Leases = false
	leader.StoppingClocks = true
	leader.Traps[0].Name = "suspend"

	oracle := base("suspended-oracle", "the oracle's machine pauses together with its clocks, during transactions and snapshots")
	oracle.StoppingClocks = true
	oracle.Traps = []Trap{{"suspend-oracle", 2500 * time.Millisecond}}
	oracle.Load.Clients = 100
	oracle.Load.Think = 150 * ms
	oracle.Load.Keys = 12
	oracle.Load.Anywhere = 0.5
	oracle.Load.Mix = append(oracle.Load.Mix, Share{"stale", 2})

	mixed := general()
	mixed.Name = "suspended-general"
	mixed.About = "the scenario general, in which clocks stand still during every pause"
	mixed.StoppingClocks = true
	mixed.Duration = 30 * time.Second
	mixed.Load.Mix = append(mixed.Load.Mix, Share{"stale", 2})

	three := suspendedCore("suspended-core",
		"the core's leader pauses together with its clocks, and a restarted node then asks it for timestamps")
	three.Traps = []Trap{{"suspend-core", 6 * time.Second}}

	five := suspendedCore("suspended-pair",
		"the leader of a core of five and one follower pause together with their clocks")
	five.Nodes = 5
	five.Traps = []Trap{{"suspend-pair", 5 * time.Second}}

	locks := confirmScenario("suspended-locks",
		"a participant's leader pauses together with its clocks, until the outcomes of its locks have expired")
	locks.StoppingClocks = true
	locks.Partitions = 2
	locks.Load.Keys = 300
	locks.Duration = 71 * time.Second
	locks.Script.Act = func(w *World) { w.after(s, w.suspendParticipant) }
	return []*Scenario{leader, oracle, mixed, three, five, locks}
}

// suspendedCore returns a scenario that keeps asking all nodes for timestamps and for the policy, which
// keeps changing.
func suspendedCore(name, about string) *Scenario {
	c := base(name, about)
	c.StoppingClocks = true
	c.Load.Clients = 2
	c.Duration = 18 * time.Second
	c.Script.Act = func(w *World) {
		timestamps, policies := &highWater{w: w, what: "timestamp"}, &highWater{w: w, what: "policy"}
		askPolicy := func(to kv.NodeID, q *kv.PolicyRequest) {
			check := policies.expect(to)
			w.send(to, nil, &kv.AdminRequest{Policy: q}, func(a answer) {
				if a.err == nil {
					check(a.admin.Policy.Policy.Serial)
				}
			})
		}
		w.regularly(25*time.Millisecond, w.phase.endOf, func() {
			for _, m := range w.machines {
				askPolicy(m.id, &kv.PolicyRequest{})
				check := timestamps.expect(m.id)
				w.send(m.id, kv.BatchedTimestampRequest(), nil, func(a answer) {
					if a.err == nil {
						check(uint64(a.response.Timestamp))
					}
				})
			}
		})
		w.regularly(300*time.Millisecond, w.phase.endOf, func() {
			if p, _ := w.leader(kv.SystemPartition); p != nil {
				askPolicy(p.m.id, &kv.PolicyRequest{User: &kv.UserChange{Action: kv.UserAdd, Name: string(w.value())}})
			}
		})
	}
	return c
}

// highWater tracks the highest value of a growing number that any response of the core has shown.
type highWater struct {
	w     *World
	what  string
	value uint64
}

// expect returns the check for the response to a request that is sent now (rule L19).
func (x *highWater) expect(from kv.NodeID) func(got uint64) {
	known := x.value
	return func(got uint64) {
		if got < known {
			x.w.violate("the core responds from the present", "",
				"node %d responds with the %s %d, although %d was known before the request", from, x.what, got, known)
		}
		x.value = max(x.value, got)
	}
}

// trapSuspendCore pauses node 1 while it leads the core. Node 2 helps to replace it, restarts, and can
// reach only node 1, which its search for the oracle tries first. Node 1 resumes just before that, so the
// timestamp requests carry a new epoch, and arrive before the old bound is used up (rule L125).
func trapSuspendCore(w *World, _ kv.PartitionID, _, _, _ kv.NodeID) {
	const pause, search = 3 * s, s // search is how long a node without a leader waits before it searches
	w.transfer(kv.SystemPartition, 1)
	faultAfter(w, 300*ms, func() {
		w.suspendAll(pause, 1)
		w.net.cutBoth(1, 2, pause, false)
		w.net.cutBoth(1, 3, pause+s, false)
		w.silence(kv.SystemPartition, 1, pause+s)
		faultAfter(w, pause-search+w.between(50*ms, 150*ms), func() {
			w.net.cutBoth(2, 3, search+s, false)
			w.machine(2).crash(5 * ms)
		})
	})
}

// trapSuspendPair pauses and isolates the core's leader together with a follower, whose promise therefore
// lasts (rule L125).
func trapSuspendPair(w *World, _ kv.PartitionID, _, _, _ kv.NodeID) {
	const pause = 2 * s
	p, _ := w.leader(kv.SystemPartition)
	if p == nil {
		return
	}
	x, y := p.m.id, p.m.id%kv.NodeID(len(w.machines))+1
	w.suspendAll(pause, x, y)
	for _, m := range w.machines {
		if m.id != x && m.id != y {
			w.net.cutBoth(x, m.id, pause+s, false)
			w.net.cutBoth(y, m.id, pause+s, false)
		}
	}
}

// suspendAll pauses those of the nodes that run.
func (w *World) suspendAll(d ns, nodes ...kv.NodeID) {
	for _, id := range nodes {
		if p := w.machine(id).alive(); p != nil {
			p.pause(d)
		}
	}
}

// suspendParticipant keeps the locks at a participant's leader unresolved while it confirms newer
// timestamps, and then pauses it. Its successor resolves the locks, and the anchor forgets the commits
// before clients read them at the old leader (rule L124).
func (w *World) suspendParticipant() {
	id := w.traps.partitions[1]
	p, _ := w.leader(id)
	if p == nil {
		return
	}
	x, f := p.m.id, &w.traps.calls.forgetting
	w.transfer(w.traps.partitions[0], x%kv.NodeID(len(w.machines))+1)
	f.deaf = id
	w.after(s/2, func() {
		f.deaf = 0
		w.forget(id)
		w.silence(id, x, confirmTime+readsOnly)
		p.pause(confirmTime)
		for _, m := range w.machines {
			w.net.cutBoth(x, m.id, confirmTime, false)
		}
	})
}

// trapSuspend pauses x until another node has led for a while. The messages of that time are lost, so
// x learns of its successor only after it has received requests and new promises of support.
func trapSuspend(w *World, _ kv.PartitionID, x, y, z kv.NodeID) {
	p := w.machine(x).alive()
	if p == nil {
		return
	}
	d := 900*ms + w.upTo(900*ms)
	p.pause(d)
	for _, other := range []kv.NodeID{y, z} {
		w.net.cutBoth(x, other, d, false)
		w.net.cut(other, x, d+w.upTo(400*ms), true)
	}
}

func trapSuspendOracle(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	switch o, _ := w.leader(kv.SystemPartition); {
	case o == nil:
	case o.m.id == y:
		trapSuspend(w, id, y, x, z)
	case o.m.id == z:
		trapSuspend(w, id, z, x, y)
	default:
		trapSuspend(w, id, x, y, z)
	}
}

func confirmationMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.ClocksTrusted, Scenarios: []string{"suspended"}, Seeds: 5},
		{Mutant: invariant.EarlierRound, Scenarios: []string{"suspended"}, Seeds: 5},
		{Mutant: invariant.InquiryAnyEpoch, Scenarios: []string{"suspended", "epochy"}, Seeds: 20},
		{Mutant: invariant.GrantUnconfirmed, Scenarios: []string{"suspended-oracle"}, Seeds: 20},
		{Mutant: invariant.PastUnconfirmed, Scenarios: []string{"suspended-oracle", "deaf"}, Seeds: 20},
		{Mutant: invariant.LockedPastServed, Scenarios: []string{"suspended-locks"}, Seeds: 5},
		{Mutant: invariant.DrawAnyEpoch, Scenarios: []string{"suspended-core"}, Seeds: 5},
		{Mutant: invariant.DrawOfMinority, Scenarios: []string{"suspended-pair"}, Seeds: 3},
		{Mutant: invariant.AdminUnconfirmed, Scenarios: []string{"suspended-core"}, Seeds: 3},
	}
}
