package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check/revised"
	"github.com/kvd-db/kvd/kv"
)

// jumpMax keeps jumps short. Clients pick old revisions uniformly, so many requests fall into a
// gap, like the requests of clients that have seen a lost history.
const jumpMax = 400

// revisedRestore ends an import with a jump, as a restore does.
func revisedRestore() *Scenario {
	c := revisedImport()
	c.Name, c.About = "revised-restore", "the scenario revised-import, with a last page that skips revisions"
	c.Script.Act = func(w *World) { w.after(1500*ms, func() { w.importHistory(jumpMax) }) }
	return c
}

// revisedJump makes a keyspace jump repeatedly under the load and faults of revised-once, so that
// jumps interact with receipts, pins, compactions and waiting watchers.
func revisedJump() *Scenario {
	c := revisedOnce()
	c.Name, c.About = "revised-jump", "the scenario revised-once, with watchers, in a keyspace whose revision jumps while it is in use"
	c.Load.Mix = []Share{{"objects", 2}, {"revise", 5}, {"lessee", 2}, {"lookups", 4}, {"watch", 4}, {"compact", 1}}
	restartGateways := c.Script.Act
	c.Script.Act = func(w *World) {
		restartGateways(w)
		x, jumper := w.spaces.revised[0], newClient(w, 2200, w.rng.Uint64())
		w.every(300*time.Millisecond, w.phase.endOf, func() {
			to := x.heard + kv.Revision(w.rng.IntN(jumpMax))
			jumper.revise(x, &kv.Revised{Jump: &kv.Jump{To: to}}, asking{node: jumper.somewhere()}, func(*revised.Op) {})
		})
	}
	c.Duration = 6 * time.Second
	return c
}

// gapMutants returns the planted bugs for rules R29 to R31.
func gapMutants() []MutantCase {
	jump, restore := []string{"revised-jump"}, []string{"revised-restore"}
	return []MutantCase{
		{Mutant: invariant.GapUnrecorded, Scenarios: restore, Seeds: 5},
		{Mutant: invariant.GapForgotten, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.GapReadLocally, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.GapReadInWrite, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.GapWatched, Scenarios: jump, Seeds: 5},
		{Mutant: invariant.RingAcrossGap, Scenarios: jump, Seeds: 5},
	}
}
