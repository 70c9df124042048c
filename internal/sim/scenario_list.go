package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
)

// scenarios returns new instances of all scenarios.
func scenarios() []*Scenario {
	all := []*Scenario{
		general(), loops(), moving(), movingCore(), unordered(), hot(), quorum(),
		leases(), storage(), rolling(), transactions(),
		trapped("iso", "the lease depends on one follower, which crashes and restarts immediately", Trap{"iso", 2 * time.Second}),
		xfer(), drifty(), paused(), slowapply(), slowread(), joint(), spiky(),
		trapped("marky", "a new leader's Raft messages never reach one follower, whose node still supports it", Trap{"mark", 2500 * time.Millisecond}),
		trapped("slowacks", "delayed promises of support reach a leader whose own messages are dropped", Trap{"slowacks", 3 * time.Second}),
		trapped("epochy", "a node's support for a leader expires and resumes while its replica receives no Raft messages", Trap{"epoch", 3 * time.Second}),
		looptraps(), sticky(), regain(), horizon(), collected(), held(), window(), bitrot(), rollback(), rejoin(),
		lastWrite(), goesBack(), shortened(), older(), forgetful(), ancient(),
		aheadOfTime(), staleGrants(), overload(), carried(),
		engineFull(), engineFault(), engineRot(), engineSectors(), followers(), closing(),
		deaf(), lastWords(), arriving(), upgrading(),
		unreadable(), oneLost(), copying(), returning(), gathering(), shedding(),
		shrinking(), zones(), members(), pair(), fiveReplicas(),
		witnessed(), unsuspected(), unmounted(), batched(), throttled(),
		liveUnheard(), liveBack(), liveDeaf(), liveSilent(), liveRestarted(), liveStopping(), liveIdle(), liveLoop(),
		liveCore(), liveOutside(), liveRemoved(), liveStranger(), liveDemoted(), liveLarge(), liveBehind(),
		{Name: "frame", About: "a follower's response from an old term is sent after its node has given a new promise of support", Script: Script{Play: playFrame}},
		{Name: "jointunion", About: "a joint configuration in which only one set of voters supports the leader", Script: Script{Play: playJointUnion}},
	}
	all = append(all, pausedMachineScenarios()...)
	all = append(all, splitScenarios()...)
	all = append(all, mergeScenarios()...)
	all = append(all, rollbackScenarios()...)
	all = append(all, dropScenarios()...)
	all = append(all, interleavedScenarios()...)
	all = append(all, comparisonScenarios()...)
	all = append(all, grayScenarios()...)
	all = append(all, distanceScenarios()...)
	all = append(all, timeScenarios()...)
	all = append(all, staleRegions())
	all = append(all, additionScenarios()...)
	all = append(all, progressScenarios()...)
	all = append(all, pendingReads())
	all = append(all, appendScenarios()...)
	all = append(all, checkScenarios()...)
	all = append(all, burstScenarios()...)
	all = append(all, copyingUnderLocks(), copyingToVoter(), copyingToLaggard())
	all = append(all, validationScenarios()...)
	all = append(all, refusalScenarios()...)
	all = append(all, usersScenario(), successorsScenario(), thinLink())
	all = append(all, lastingScenarios()...)
	all = append(all, lossyScenarios()...)
	all = append(all, flooded())
	all = append(all, bootScenarios()...)
	all = append(all, regionScenarios()...)
	return slices.Concat(all, crossings(), callScenarios(), parallelScenarios(), revisionedScenarios(),
		feedScenarios(), expiringScenarios())
}

// Find returns the scenario with the given name, or nil.
func Find(name string) *Scenario {
	for _, c := range scenarios() {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// runnableScenarios returns the scenarios that this build can run. Interleavings need the build tag
// invariants.
func runnableScenarios() []*Scenario {
	return slices.DeleteFunc(scenarios(), func(c *Scenario) bool { return c.Disk.interleaved && !interleave.Enabled })
}

// Names returns the names of all scenarios that this build can run.
func Names() []string {
	var names []string
	for _, c := range runnableScenarios() {
		names = append(names, c.Name)
	}
	return names
}
