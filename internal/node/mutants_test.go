//go:build mutants

package node

import (
	"os"
	"regexp"
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
	"github.com/kvd-db/kvd/test/checkers/planted/bugs"
)

// shownHere maps each planted bug of this package that breaks a transaction rule to the test that
// shows the rule.
var shownHere = map[invariant.Mutant]func(testing.TB){
	invariant.DrawRide:         timestampsComeFromALaterBatch,
	invariant.DrawReordered:    timestampsAscend,
	invariant.BoundPrefetched:  batchedTimestampsAreFresh,
	invariant.BoundObserved:    clientTimestampsAreFresh,
	invariant.DrawSeqRestarts:  timestampsOfAnEarlierIncarnation,
	invariant.ServeEarly:       servesWhatEarlierLeadersCommitted,
	invariant.ClosedNoWait:     closedIndexCoversEarlierCommits,
	invariant.ClosedAppliedIdx: closedIndexCoversEarlierCommits,
	invariant.ClosedGhost:      closedUnderTheLease,
	invariant.ClosedKeepsIndex: closedTable,

	invariant.ValidationNoLease:  validationNeedsTheLease,
	invariant.RecheckUnproven:    recheckNeedsAMajority,
	invariant.BulkOutrunsApplier: bulkWritesWaitForTheApplier,
	invariant.LocksUncharged:     rebuildSlowsAllNewWork,
	invariant.RebuildOutrun:      rebuildSlowsAllNewWork,
	invariant.OverwritesGrow:     overwritesSplitNothing,
	invariant.DriftIgnored:       estimatesNoticeOtherChanges,
	invariant.PassPostponed:      passesWaitForABoundedTime,

	invariant.FinishingUnranked: finishingHasItsOwnSlots,
	invariant.SlotsUnshared:     keyspacesHaveTheirOwnSlots,
	invariant.BeginsWithoutRoom: commitsNeedSlotsToBegin,
	invariant.ResendTakesSlot:   resendsShareASlot,

	// These restore bugs that the simulator found.
	invariant.ForgottenTwice:     forgottenOnce,
	invariant.CheckIDShared:      checksumForAnotherLeader,
	invariant.SumNeedsLeader:     checksumGoesToTheRequester,
	invariant.DrawsOutliveTerm:   timestampRequestsStayBounded,
	invariant.TimeRequestsPileUp: timestampRequestsStayBounded,
	invariant.MissingWithoutCore: missingNeedsTheCore,
}

// shownByStories lists the planted bugs that the scripted tests of package partition catch.
var shownByStories = map[invariant.Mutant]bool{invariant.EvalSurvives: true}

// TestTestsShowMutants checks that each planted bug of this package that a transaction rule names
// fails the test that shows the rule.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, shownHere)
	rules := source(t, "../../docs/design/transactions.md")
	hunks, err := bugs.Hunks("internal/node")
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
