//go:build mutants

package node

import (
	"os"
	"regexp"
	"testing"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/test/planted"
	"github.com/kvd-db/kvd/test/planted/bugs"
)

// shownHere are the planted bugs of this package that concern a rule of transactions, each with the test that
// shows the rule.
var shownHere = map[invariant.Mutant]func(testing.TB){
	invariant.DrawRide:         drawsDoNotRide,
	invariant.BoundPrefetched:  batchedDrawsAreFresh,
	invariant.BoundObserved:    clientDrawsAreFresh,
	invariant.DrawSeqRestarts:  grantOfAnEarlierLife,
	invariant.ServeEarly:       servesWhatEarlierLeadersCommitted,
	invariant.ClosedNoWait:     closedNamesWhatIsProposed,
	invariant.ClosedAppliedIdx: closedNamesWhatIsProposed,
	invariant.ClosedGhost:      closedUnderTheLease,
	invariant.ClosedKeepsIndex: closedTable,

	invariant.ValidationNoLease: validationNeedsTheLease,

	// These restore bugs that the simulator found.
	invariant.ForgottenTwice:     forgottenOnce,
	invariant.CheckIDShared:      sumForAnotherLeader,
	invariant.SumNeedsLeader:     sumGoesToWhoAsked,
	invariant.DrawsOutliveTerm:   drawsDoNotPileUp,
	invariant.TimeRequestsPileUp: drawsDoNotPileUp,
}

// shownByStories are those that the stories of package partition show.
var shownByStories = map[invariant.Mutant]bool{invariant.EvalSurvives: true}

// TestTestsShowMutants: each planted bug of this package that a rule of transactions names fails the test that shows
// the rule.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, shownHere)
	rules := source(t, "../docs/design/transactions.md")
	hunks, err := bugs.Hunks("node")
	if err != nil || len(hunks) == 0 {
		t.Fatalf("%d planted bugs: %v", len(hunks), err)
	}
	for _, h := range hunks {
		for _, name := range h.Bugs {
			m := invariant.Mutant(name)
			if shownHere[m] == nil && !shownByStories[m] && regexp.MustCompile(`\[[^\]]*\b`+name+`\b`).MatchString(rules) {
				t.Errorf("%s in %s is shown by no test", m, h.File)
			}
		}
	}
}

func source(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
