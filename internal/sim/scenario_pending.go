package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
)

// pendingReads has leaders fail while claims read versions that are not committed yet (rules F17 and F18).
func pendingReads() *Scenario {
	c := crossing("pending", "transactions that claim hot keys and read their pending versions, while leaders fail",
		Share{"append", 3}, Share{"transfer", 2}, Share{"handover", 1})
	c.Duration = 20 * time.Second
	c.Load.Claims = true
	c.Load.Cross = 0.15
	c.Load.Keys = 3
	c.Process.Crash = 2 * time.Second
	c.Links.Cut = 2 * time.Second
	return c
}

func pendingMutants() []MutantCase {
	pending := []string{"pending"}
	return []MutantCase{
		{Mutant: invariant.ClaimUndated, Scenarios: pending, Seeds: 10},
		{Mutant: invariant.PendingUnmarked, Scenarios: pending, Seeds: 10},
		{Mutant: invariant.PendingAnyTerm, Scenarios: pending, Seeds: 20},
	}
}
