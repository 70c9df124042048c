//go:build mutants

package backup

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers the planted bugs of backups and restores, which the simulator does not run.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.JumpFixed:        noRevisionIsReused,
		invariant.GapsNotSaved:     noRevisionIsReused,
		invariant.TokensLeftBehind: tokensKeepGrowing,

		invariant.BackupFileReplaced:     twoRunsShareADirectory,
		invariant.SegmentReplaced:        followersTakeTurns,
		invariant.PackedSegmentRewritten: followersTakeTurns,
		invariant.LogPageSkipped:         everyPointIsRestored,
		invariant.ReplayPastPoint:        everyPointIsRestored,
		invariant.RevisionsUnsliced:      revisionsKeepTheirTime,
		invariant.FullReadyEarly:         droppedKeyspacesAreKept,
		invariant.KeptFullPruned:         pruningKeepsEveryKeptPoint,
		invariant.SegmentLinkUnchecked:   damagedLogsAreNamed,
		invariant.RevokedUsersRevived:    nothingRevokedIsRevived,
		invariant.WitnessIgnored:         lostWitnessStopsTheFollower,
		invariant.StopUncovered:          stoppedFollowerHasTheLastWrite,
		invariant.QuotaUnsuspended:       restoreFitsTheQuota,
		invariant.StampsUnawaited:        clockBehindTheAppendsIsALoss,
		invariant.PrefixOverrun: func(t testing.TB) {
			prefixIsRestoredAmongOthers(newWorld(t, 1), "default", false)
		},
	})
}
