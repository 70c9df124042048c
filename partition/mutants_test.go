//go:build mutants

package partition

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
)

// mutants lists the planted bugs that the random histories of one partition detect. WindowWaits
// would need thousands of histories, so the scripts and the simulator cover it instead.
var mutants = []invariant.Mutant{
	invariant.NoTerm, invariant.SelfRestart, invariant.EvalSurvives, invariant.DrawFirst, invariant.ReadNoAwait,
	invariant.UndecidedNoWait, invariant.NoSeen, invariant.NoHorizon, invariant.LatchToPropose, invariant.PipeNoValidate,
	invariant.PipeEarly, invariant.ReplyEarly, invariant.AwaitBeforeDraw, invariant.StrongNoAwait, invariant.SnapBeforeAwait,
	invariant.PipeProvisional, invariant.OutcomeNoMark, invariant.WindowForgets,
	invariant.NewestLate, invariant.NewestDeleted, invariant.NewestGoesOn,
}

// walksMax is the number of histories within which a planted bug must be detected. It does not
// exceed the number that TestRandomHistories runs.
const walksMax = 800

// TestMutantsAreCaught checks that the random histories detect each of the planted bugs.
func TestMutantsAreCaught(t *testing.T) {
	defer invariant.Plant("")
	for _, m := range mutants {
		t.Run(string(m), func(t *testing.T) {
			invariant.Plant(m)
			e := newEngine(t)
			for seed := range uint64(walksMax) {
				// Leftover state does not count as a detection, because clients cannot observe it.
				if problem, _ := runWalk(t, e, seed, walkSteps); problem != "" {
					t.Logf("seed %d: %s", seed, problem)
					return
				}
			}
			t.Errorf("not caught in %d histories", walksMax)
		})
	}
}
