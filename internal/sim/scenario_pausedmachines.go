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
	leader.Name, leader.About = "suspended", "a leader's machine pauses together with its clocks, and clients read there afterwards"
	leader.Leases, leader.StoppingClocks, leader.Traps[0].Name = false, true, "suspend"

	oracle := base("suspended-oracle", "the oracle's machine pauses together with its clocks, during transactions and snapshots")
	oracle.StoppingClocks, oracle.Traps = true, []Trap{{"suspend-oracle", 2500 * time.Millisecond}}
	oracle.Load.Clients, oracle.Load.Think, oracle.Load.Keys, oracle.Load.Anywhere = 100, 150*ms, 12, 0.5
	oracle.Load.Mix = append(oracle.Load.Mix, Share{"stale", 2})

	mixed := general()
	mixed.Name, mixed.About = "suspended-general", "the scenario general, in which clocks stand still during every pause"
	mixed.StoppingClocks, mixed.Duration = true, 30*time.Second
	mixed.Load.Mix = append(mixed.Load.Mix, Share{"stale", 2})
	return []*Scenario{leader, oracle, mixed}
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
	}
}
