package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
)

// feedScenarios returns scenarios that add change feeds to transactional workloads.
func feedScenarios() []*Scenario {
	watched := func(c *Scenario) *Scenario {
		c.Load.Mix = append(slices.Clone(c.Load.Mix), Share{"feed", 8})
		return c
	}
	feeds := watched(twoPhase("crossing"))
	feeds.Name = "feeds"
	feeds.About = "all transactional workloads, with change feeds"
	leased := watched(twoPhase("crossing"))
	leased.Name = "feeds-leases"
	leased.About = "change feeds, with --read-mode=lease"
	leased.Leases = true
	short := watched(collected())
	short.Name = "feeds-collected"
	short.About = "change feeds, with versions that are garbage collected quickly"
	short.Duration = 30 * time.Second
	moved := watched(moving())
	moved.Name = "feeds-moving"
	moved.About = "change feeds, and replicas that move all the time, on disks that fail"
	return []*Scenario{
		feeds, moved,
		inParallel("feeds-parallel", "change feeds, and transactions that commit in parallel",
			watched(twoPhase("crossing")), heldStages, killer),
		leased, short,
	}
}

func feedMutants() []MutantCase {
	all := []string{"feeds", "feeds-parallel"}
	return []MutantCase{
		{Mutant: invariant.FeedAhead, Scenarios: all, Seeds: 10},
		{Mutant: invariant.MarkPastLock, Scenarios: all, Seeds: 10},
		{Mutant: invariant.FeedGap, Scenarios: all, Seeds: 10},
		{Mutant: invariant.FeedParts, Scenarios: all, Seeds: 10},
		{Mutant: invariant.FeedMergedEarly, Scenarios: all, Seeds: 10},
	}
}
