package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
)

func expiringScenarios() []*Scenario {
	quorum := expiringAlone()
	quorum.Name = "expiring-quorum"
	quorum.About = "the scenario expiring, with extreme clock drift"
	quorum.ClockPPM = 300_000
	// This scenario has few clients and no faults, because leftover entries and restarted sweepers
	// would make a sweep start from an earlier position.
	late := base("expiring-late", "entries of the expiry index that commit behind the position that the sweeper has reached")
	late.Expiring = true
	late.Revisioned = 1
	late.Load.Clients = 3
	late.Load.Mix = []Share{{"overdue", 1}}
	return []*Scenario{expiringAlone(), quorum, late, locatingScenario()}
}

func expiringAlone() *Scenario {
	c := base("expiring", "keys that expire after a time or with a lease, while leaders change and machines pause and crash")
	c.Expiring = true
	c.Revisioned = 1
	c.Load.Clients = 20
	c.Load.Mix = []Share{{"expiring", 1}}
	c.Process.Transfer = 1500 * time.Millisecond
	c.Process.Pause = 4 * time.Second
	c.Process.Crash = 5 * time.Second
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
