package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
)

func expiringScenarios() []*Scenario {
	quorum := expiringAlone()
	quorum.Name, quorum.About = "expiring-quorum", "the scenario expiring, with extreme clock drift"
	quorum.ClockPPM = 300_000
	// This scenario has few clients and no faults, because leftover entries and restarted sweepers
	// would make a sweep start from an earlier position.
	late := base("expiring-late", "entries of the expiry index that commit behind the position that the sweeper has reached")
	late.Expiring, late.Revisioned, late.Load.Clients, late.Load.Mix = true, 1, 3, []Share{{"overdue", 1}}
	return []*Scenario{expiringAlone(), quorum, late, locatingScenario()}
}

func expiringAlone() *Scenario {
	c := base("expiring", "keys that expire after a time or with a lease, while leaders change and machines pause and crash")
	c.Expiring, c.Revisioned = true, 1
	c.Load.Clients, c.Load.Mix = 20, []Share{{"expiring", 1}}
	c.Process.Transfer, c.Process.Pause, c.Process.Crash = 1500*time.Millisecond, 4*time.Second, 5*time.Second
	c.Clients.LoseRequest = 0.05
	c.configure(skipTime)
	c.Script.Act = func(w *World) {
		w.dropLitter()
		w.every(8*time.Second, w.phase.endOf, func() {
			ahead := w.upTo(20 * s)
			for _, m := range w.machines {
				m.clock.wall += ahead
			}
		})
	}
	c.Duration = 12 * time.Second
	return c
}

func expiringMutants() []MutantCase {
	both := []string{"expiring", "expiring-quorum"}
	return []MutantCase{
		{Mutant: invariant.ExpiredByGuess, Scenarios: []string{"expiring-quorum"}, Seeds: 10},
		{Mutant: invariant.RewrittenExpires, Scenarios: both, Seeds: 5},
		{Mutant: invariant.EntryWithoutKey, Scenarios: both, Seeds: 10},
		{Mutant: invariant.KeptUnseen, Scenarios: both, Seeds: 20},
		{Mutant: invariant.NoLookBack, Scenarios: []string{"expiring-late"}, Seeds: 10},
		{Mutant: invariant.LeaseUnasked, Scenarios: both, Seeds: 5},
		{Mutant: invariant.MisfiledStays, Scenarios: both, Seeds: 20},
		{Mutant: invariant.MarkIgnored, Scenarios: []string{"expiring-found"}, Seeds: 5},
		{Mutant: invariant.NewestPruned, Scenarios: []string{"expiring-found"}, Seeds: 5},
		{Mutant: invariant.MovedUnlocated, Scenarios: []string{"expiring-found"}, Seeds: 20},
	}
}
