package sim

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

const (
	// pairOutage exceeds the scenario's limit on write gaps, so that a lost quorum is detected.
	pairOutage = 7 * s
	// growthMax is how long the new replicas may take.
	growthMax = 20 * s
)

// fiveReplicas raises a keyspace to five replicas while it splits. Two nodes fail as soon as the status
// says that they may, and two fail just before the keyspace returns to three (rules Z5 and Z7).
func fiveReplicas() *Scenario {
	c := stage("five-replicas", "a keyspace goes to five replicas and back, and pairs of nodes fail", 5*time.Second, nil)
	c.Nodes = 6
	c.Partitions = 3
	c.Expiring = true
	c.Revisioned = 1
	c.Load.Mix = []Share{{"counter", 3}, {"expiring", 1}}
	c.Load.Think = 100 * ms
	c.Process.Split = 1000 * time.Hour // enables the final check that every partition has three replicas
	c.Duration = 32 * time.Second
	c.Script.Act = func(w *World) {
		w.after(w.upTo(2*s), func() {
			w.askCore(&kv.AdminRequest{Split: &kv.Split{Keyspace: rangeName, Key: []byte("z")}})
		})
		w.after(w.phase.endOf-w.now-ms, func() {
			// The leases and the upper half of the split get too few commits to judge their gaps.
			for _, id := range w.traps.partitions[c.Partitions:] {
				delete(w.gaps.since, id)
				delete(w.gaps.worst, id)
			}
		})
		setReplicas(w, kv.ReplicasRaised, func() {
			awaitTolerance(w, func() {
				crashPair(w)
				w.after(pairOutage+3*s, func() {
					crashPair(w)
					setReplicas(w, kv.ReplicasDefault, func() {})
				})
			})
		})
	}
	return c
}

func setReplicas(w *World, n int, then func()) {
	q := &kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: rangeName, Replicas: n}}
	w.admin(q, func(a answer) bool { return a.err == nil }, func(answer) { then() })
}

// awaitTolerance waits until the status says that the range keyspace survives two failures.
func awaitTolerance(w *World, then func()) {
	end := w.now + growthMax
	reached := func(a answer) bool {
		return a.err == nil &&
			slices.Contains(a.admin.Status.Tolerances(), kv.Tolerance{Keyspace: rangeName, Replicas: 5, Failures: 2})
	}
	w.admin(&kv.AdminRequest{Status: &kv.StatusQuery{}}, func(a answer) bool {
		return reached(a) ||
			a.err == nil && w.now > end
	}, func(a answer) {
		if !reached(a) {
			w.violate("five replicas survive two failures", "", "after %d s, the status has %+v",
				growthMax/s, a.admin.Status.Tolerances())
		}
		then()
	})
}

func crashPair(w *World) {
	for _, i := range w.rng.Perm(len(w.machines))[:2] {
		if !w.phase.calm {
			w.machines[i].crash(pairOutage)
		}
	}
}

func replicaCountMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.DependenciesKeepThree, Scenarios: []string{"five-replicas"}, Seeds: 2},
		{Mutant: invariant.ShrinkOnOldReports, Scenarios: []string{"five-replicas"}, Seeds: 10},
	}
}
