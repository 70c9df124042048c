//go:build mutants

package replication

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers the bugs that only delay an election by less than the simulator's
// variation between seeds, one that shows only after writes were lost, and those that need a rare
// rhythm of faults.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.EarlyVoteDropped: earlyPreVoteIsKept,
		invariant.ToTheStopping:    stoppingNodesKeepTheirLeader,
		invariant.StopsTooSoon:     stopWaitsForARestartedSuccessor,
		invariant.SuccessorDeposed: formerLeaderAwaitsItsSuccessor,
		invariant.LearnersKept:     releaseReachesEveryReplica,
		invariant.TurnAwaited:      shorterLogYieldsItsTurn,

		invariant.SuccessorOvertaken:   formerLeaderAwaitsADistantSuccessor,
		invariant.TransferForgotten:    transferAwaitsTheApplier,
		invariant.ContradictionIgnored: leaderLacksACommittedEntry,

		invariant.InquiryAfterTransfer: transferEndsInquiries,
		invariant.OldChangeUnbinds:     oldConfigurationKeepsTheBinding,

		invariant.FlappingCounts: flappingPeerMovesNoLeader,
		invariant.FlappingHides:  flappingPeerHidesNoLostPeer,

		invariant.LossyFlees:     lossyLeaderYieldsOnlyToASoundQuorum,
		invariant.LossyCampaigns: lossyNodeCampaignsLast,

		invariant.MergedAcrossGap: onlyConsecutiveAppendsMerge,
		invariant.SuccessorSpared: successorIsNoSpare,
		invariant.StallsRelied:    failingFollowerDelaysCommitsOnce,
	})
}
