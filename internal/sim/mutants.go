package sim

import (
	"fmt"
	"io"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// MutantCase specifies the scenarios that must detect a planted bug, and their budget of seeds.
type MutantCase struct {
	Mutant    invariant.Mutant
	Scenarios []string      // tried in rotation, with one seed each
	Seeds     int           // the bug counts as missed after this many seeds
	Duration  time.Duration // per seed; 0 means the scenario's default
	Harmless  string        // if set, the reason why no violation may be found
	SkipSeeds uint64        // added to the first seed
}

// Mutants returns all planted bugs that the simulator tests.
func Mutants() []MutantCase {
	all := append(livenessMutants(), transactionMutants()...)
	all = append(append(all, twoPhaseMutants()...), append(parallelMutants(), closedMutants()...)...)
	all = append(append(append(all, storageMutants()...), limitMutants()...),
		append(newestMutants(), feedMutants()...)...)
	all = append(all, confirmationMutants()...)
	all = append(all, pendingMutants()...)
	all = append(all, appendMutants()...)
	all = append(all, checkMutants()...)
	all = append(all, splitMutants()...)
	all = append(all, mergeMutants()...)
	all = append(all, rollbackMutants()...)
	all = append(all, memberMutants()...)
	all = append(all, pairMutants()...)
	all = append(all, replicaCountMutants()...)
	all = append(all, dropMutants()...)
	all = append(all, directoryMutants()...)
	all = append(all, bootMutants()...)
	all = append(all, interleavedMutants()...)
	all = append(all, comparisonMutants()...)
	all = append(all, grayMutants()...)
	all = append(all, distanceMutants()...)
	all = append(all, thinLinkMutants()...)
	all = append(all, timeMutants()...)
	all = append(all, stalenessMutants()...)
	all = append(all, verdictMutants()...)
	all = append(all, usersMutants()...)
	all = append(all, successorsMutants()...)
	all = append(all, additionMutants()...)
	all = append(all, progressMutants()...)
	all = append(all, burstMutants()...)
	all = append(all, validationMutants()...)
	all = append(all, refusalMutants()...)
	all = append(all, gapMutants()...)
	all = append(all, lastingMutants()...)
	all = append(all, lossyMutants()...)
	all = append(all, regionMutants()...)
	return append(append(all, revisionedMutants()...), append(importMutants(), expiringMutants()...)...)
}

func livenessMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.FromReceive, Scenarios: []string{"slowacks"}, Seeds: 5},
		{Mutant: invariant.HeldDropped, Scenarios: []string{"live-demoted"}, Seeds: 20},
		{Mutant: invariant.NoMargin, Scenarios: []string{"drifty"}, Seeds: 10},
		{Mutant: invariant.NoRestartRefusal, Scenarios: []string{"iso"}, Seeds: 40},
		{Mutant: invariant.NotSticky, Scenarios: []string{"sticky"}, Seeds: 10},
		{Mutant: invariant.NoMark, Scenarios: []string{"marky"}, Seeds: 10},
		{Mutant: invariant.MarkNoEpoch, Scenarios: []string{"epochy"}, Seeds: 40},
		{Mutant: invariant.NoOwnTerm, Scenarios: []string{"slowapply"}, Seeds: 10},
		{Mutant: invariant.LeaseAfterTransfer, Scenarios: []string{"xfer"}, Seeds: 10},
		{Mutant: invariant.TermNotCompared, Scenarios: []string{"regain"}, Seeds: 10},
		{Mutant: invariant.CachedClock, Scenarios: []string{"paused"}, Seeds: 20},
		{Mutant: invariant.FrameTag, Scenarios: []string{"frame"}, Seeds: 1},
		{Mutant: invariant.JointUnion, Scenarios: []string{"jointunion"}, Seeds: 1},
		{Mutant: invariant.NoReleaseByVote, Scenarios: []string{"live-deaf"}, Seeds: 5},
		{Mutant: invariant.ToTheSilent, Scenarios: []string{"live-silent"}, Seeds: 3},
		{Mutant: invariant.NoCheckQuorum, Scenarios: []string{"live-unheard"}, Seeds: 3},
		{Mutant: invariant.NoWakeOnEpoch, Scenarios: []string{"live-idle"}, Seeds: 3},
		{Mutant: invariant.NoWakeOnResume, Scenarios: []string{"shrinking"}, Seeds: 6},
		{Mutant: invariant.NoIncRelease, Scenarios: []string{"live-back"}, Seeds: 5},
		{Mutant: invariant.AckOfOtherLoop, Scenarios: []string{"looptraps"}, Seeds: 5},
		{Mutant: invariant.RenewWhileStalled, Scenarios: []string{"live-loop"}, Seeds: 3},
		{Mutant: invariant.StalledLeads, Scenarios: []string{"live-core"}, Seeds: 12},
		{Mutant: invariant.StopsInElection, Scenarios: []string{"live-stopping"}, Seeds: 10},
		{Mutant: invariant.ToTheRestarted, Scenarios: []string{"live-restarted"}, Seeds: 10},
		{Mutant: invariant.SilentUncalled, Scenarios: []string{"live-stranger"}, Seeds: 3},
		{Mutant: invariant.FormerMapKept, Scenarios: []string{"live-removed"}, Seeds: 5},
		{Mutant: invariant.GuessPassedOn, Scenarios: []string{"live-outside"}, Seeds: 5},
		{Mutant: invariant.RemovedTrusted, Scenarios: []string{"live-removed"}, Seeds: 10},
		{Mutant: invariant.RemovedWaits, Scenarios: []string{"live-removed"}, Seeds: 10},
		{Mutant: invariant.NoPatience, Scenarios: []string{"live-large"}, Seeds: 3},
		{Mutant: invariant.TransferBlind, Scenarios: []string{"live-behind"}, Seeds: 3},
		{Mutant: invariant.NoFarewell, Scenarios: []string{"enginerot"}, Seeds: 80},
		{Mutant: invariant.RemovedAtOnce, Scenarios: []string{"onelost"}, Seeds: 10},
		{Mutant: invariant.VotesTellNothing, Scenarios: []string{"onelost"}, Seeds: 10},
		{Mutant: invariant.CountsIgnoreWork, Scenarios: []string{"shedding"}, Seeds: 3},
		{Mutant: invariant.RefuserFilled, Scenarios: []string{"flooded"}, Seeds: 3},
		{Mutant: invariant.GatherBlind, Scenarios: []string{"gathering"}, Seeds: 10},
		{Mutant: invariant.CoreInOneZone, Scenarios: []string{"zones"}, Seeds: 2},
		{Mutant: invariant.CheckBefore, Scenarios: []string{"paused", "regain", "slowread"}, Seeds: 6, Harmless: "a check of the lease before an applied, monotone state is read is linearizable too (rule L17)"},
	}
}

func transactionMutants() []MutantCase {
	txn := []string{"transactions", "general"}
	return []MutantCase{
		{Mutant: invariant.NoTerm, Scenarios: txn, Seeds: 20},
		{Mutant: invariant.SelfRestart, Scenarios: txn, Seeds: 20},
		{Mutant: invariant.EvalSurvives, Scenarios: txn, Seeds: 20},
		{Mutant: invariant.ServeEarly, Scenarios: []string{"slowapply", "transactions"}, Seeds: 60},
		{Mutant: invariant.DrawRide, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.DrawFirst, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.ReadNoAwait, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.UndecidedNoWait, Scenarios: []string{"unordered"}, Seeds: 40},
		{Mutant: invariant.NoSeen, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.NoHorizon, Scenarios: []string{"horizon"}, Seeds: 10},
		{Mutant: invariant.LatchToPropose, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.PipeNoValidate, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.PipeEarly, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.PipeProvisional, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.ReplyEarly, Scenarios: txn, Seeds: 20},
		{Mutant: invariant.AwaitBeforeDraw, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.StrongNoAwait, Scenarios: txn, Seeds: 20},
		{Mutant: invariant.SnapBeforeAwait, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.OutcomeNoMark, Scenarios: txn, Seeds: 20},
		{Mutant: invariant.OutcomeForgotten, Scenarios: txn, Seeds: 10},
		{Mutant: invariant.NoGCRead, Scenarios: []string{"collected"}, Seeds: 5},
		{Mutant: invariant.NoGCCommit, Scenarios: []string{"collected"}, Seeds: 5},
		{Mutant: invariant.HoldForgotten, Scenarios: []string{"held"}, Seeds: 5},
		{Mutant: invariant.WindowForgets, Scenarios: []string{"window"}, Seeds: 20},
		{Mutant: invariant.WindowWaits, Scenarios: []string{"window"}, Seeds: 40},
		{Mutant: invariant.HeardUnproven, Scenarios: []string{"ahead"}, Seeds: 5},
		{Mutant: invariant.HeardInvented, Scenarios: []string{"ahead"}, Seeds: 5},
		{Mutant: invariant.DrawSeqRestarts, Scenarios: []string{"stalegrants"}, Seeds: 20},
	}
}

// twoPhaseMutants returns the planted bugs for cross-partition transactions.
func twoPhaseMutants() []MutantCase {
	crossing := []string{"crossing", "lists"}
	return []MutantCase{
		{Mutant: invariant.StrongNoAwaitCoord, Scenarios: crossing, Seeds: 60},
		{Mutant: invariant.DrawFirst2, Scenarios: crossing, Seeds: 20},
		{Mutant: invariant.NoWound, Scenarios: []string{"live-rivals"}, Seeds: 3},
		{Mutant: invariant.AnchorLatch, Scenarios: []string{"live-rivals"}, Seeds: 3},
		{Mutant: invariant.Unilateral, Scenarios: crossing, Seeds: 20},
		{Mutant: invariant.ResolveAny, Scenarios: crossing, Seeds: 20},
		{Mutant: invariant.WoundProposed, Scenarios: crossing, Seeds: 20},
		{Mutant: invariant.LockIsAnswer, Scenarios: []string{"late"}, Seeds: 10},
		{Mutant: invariant.FirstUnproven, Scenarios: []string{"additions-late"}, Seeds: 10},
		{Mutant: invariant.LockUnapplied, Scenarios: []string{"crossing"}, Seeds: 10},
		{Mutant: invariant.HandOnUnqueued, Scenarios: []string{"transfers"}, Seeds: 10},
		{Mutant: invariant.HandOnUnread, Scenarios: []string{"transfers"}, Seeds: 10},
		{Mutant: invariant.HandOnLate, Scenarios: []string{"late"}, Seeds: 20},
		{Mutant: invariant.HandOnStaged, Scenarios: []string{"parallel-outcomes"}, Seeds: 20},
		{Mutant: invariant.BoundSkipped, Scenarios: []string{"outcomes"}, Seeds: 3},
		{Mutant: invariant.StageOver, Scenarios: []string{"parallel-late"}, Seeds: 40},
		{Mutant: invariant.NoRecAborted, Scenarios: []string{"transfers"}, Seeds: 20},
		{Mutant: invariant.UndecidedCache, Scenarios: crossing, Seeds: 60},
		{Mutant: invariant.AckEarly, Scenarios: crossing, Seeds: 20},
		{Mutant: invariant.DupAck, Scenarios: []string{"twice"}, Seeds: 10},
		{Mutant: invariant.SharedVolatile, Scenarios: []string{"volatile"}, Seeds: 10},
		{Mutant: invariant.NoShared, Scenarios: crossing, Seeds: 20},
		{Mutant: invariant.ConfirmEarly, Scenarios: []string{"confirm"}, Seeds: 10},
		{Mutant: invariant.ConfirmUnproved, Scenarios: []string{"unproved"}, Seeds: 10},
		{Mutant: invariant.AbortOnDepose, Scenarios: crossing, Seeds: 40},
		{Mutant: invariant.GhostNoTerm, Scenarios: []string{"ghost"}, Seeds: 8},
		{Mutant: invariant.ResolveBelowGC, Scenarios: []string{"below"}, Seeds: 20},
		{Mutant: invariant.GCApplied, Scenarios: []string{"raised"}, Seeds: 6},
	}
}

// closedMutants returns the planted bugs for closed timestamps and follower reads.
func closedMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.ClosedNoWait, Scenarios: []string{"closing", "followers"}, Seeds: 20},
		{Mutant: invariant.ClosedAppliedIdx, Scenarios: []string{"closing", "followers"}, Seeds: 20},
		{Mutant: invariant.ClosedGhost, Scenarios: []string{"deaf"}, Seeds: 10},
		{Mutant: invariant.ClosedKeepsIndex, Scenarios: []string{"lastwords"}, Seeds: 30},
		{Mutant: invariant.FollowerIgnoresLock, Scenarios: []string{"followers"}, Seeds: 20},
		{Mutant: invariant.NoRecAbortedF, Scenarios: []string{"lagging"}, Seeds: 6}, // rule G5
	}
}

func storageMutants() []MutantCase {
	disks := []string{"storage", "general"}
	return []MutantCase{
		{Mutant: invariant.NoSyncBeforeAnswer, Scenarios: disks, Seeds: 10},
		{Mutant: invariant.AnswersOutOfOrder, Scenarios: disks, Seeds: 20},
		{Mutant: invariant.OvertakesOwnPartition, Scenarios: []string{"overtaking"}, Seeds: 3},
		{Mutant: invariant.StagedMoved, Scenarios: []string{"overtaking"}, Seeds: 10},
		{Mutant: invariant.TornMiddleCut, Scenarios: []string{"rejoin"}, Seeds: 20},
		{Mutant: invariant.LastWriteCut, Scenarios: []string{"lastwrite"}, Seeds: 20},
		{Mutant: invariant.PebbleAheadAccepted, Scenarios: []string{"goesback"}, Seeds: 20},
		{Mutant: invariant.ShortLogAccepted, Scenarios: []string{"shortened"}, Seeds: 20},
		// In some seeds this bug makes a leader resend entries forever, which takes very long to simulate.
		{Mutant: invariant.LostLogIgnored, Scenarios: []string{"older"}, Seeds: 20, SkipSeeds: 2},
		{Mutant: invariant.LongestWaits, Scenarios: []string{"forgetful"}, Seeds: 20},
		{Mutant: invariant.VanishedIgnored, Scenarios: []string{"ancient"}, Seeds: 20},
		{Mutant: invariant.FaultyRejoins, Scenarios: []string{"rejoin"}, Seeds: 40},
		{Mutant: invariant.LogCutPastFlushed, Scenarios: []string{"rolling"}, Seeds: 20},
		{Mutant: invariant.RebuildLogCut, Scenarios: []string{"copying-locks"}, Seeds: 3},
		{Mutant: invariant.VoterOutrun, Scenarios: []string{"copying-voter"}, Seeds: 3},
		{Mutant: invariant.RescueEndless, Scenarios: []string{"copying-laggard"}, Seeds: 3},
		{Mutant: invariant.LogCutUnderCopy, Scenarios: []string{"copying"}, Seeds: 3},
		{Mutant: invariant.LogCutAtOnce, Scenarios: []string{"returning"}, Seeds: 3},
		{Mutant: invariant.ApplyWithoutIndex, Scenarios: disks, Seeds: 60},
		{Mutant: invariant.RaiseUnmarked, Scenarios: []string{"upgrading"}, Seeds: 10},
		{Mutant: invariant.ReleaseByOneLoop, Scenarios: []string{"loops"}, Seeds: 5},
		{Mutant: invariant.CommitAboveLog, Scenarios: []string{"bitrot"}, Seeds: 20},
		{Mutant: invariant.FullDropsApply, Scenarios: []string{"enginefull"}, Seeds: 5},
		{Mutant: invariant.IngestErrorIgnored, Scenarios: []string{"enginefull"}, Seeds: 20},
		{Mutant: invariant.LocksSurviveIngest, Scenarios: []string{"arriving"}, Seeds: 10},
		{Mutant: invariant.PanicSpreads, Scenarios: []string{"unreadable"}, Seeds: 5},
		{Mutant: invariant.DamageServed, Scenarios: []string{"enginerot"}, Seeds: 60},
		{Mutant: invariant.ReadErrorPasses, Scenarios: []string{"enginesectors"}, Seeds: 10},
		{Mutant: invariant.AtHandStale, Scenarios: []string{"general"}, Seeds: 5},
	}
}

// notPlanted explains the names in the design rules that have no planted bug. They are variants
// that the model showed to be safe. The code implements them, so there is nothing to disable.
var notPlanted = map[string]string{
	"AwaitOnce":       "reads wait only for the writes that were in flight when they arrived (D2)",
	"GhostTerm":       "outcome queries are answered without a lease (E6); GhostNoTerm is the related bug",
	"PipeKey":         "writers of a key follow each other before they are applied (C5b); PipeNoValidate and PipeEarly are the related bugs",
	"ReplyAtCommit":   "clients are answered before their commit is applied (C6); ReplyEarly is the related bug",
	"SeenSkipsLookup": "within the window no outcome is looked up (I8); WindowForgets is the related bug",
	"SeenWindow":      "the ids seen are kept for a while only (I6); WindowForgets and WindowWaits are the related bugs",
	"StaleS":          "a transaction that writes reads at any timestamp already granted (K1)",
}

// newestMutants returns the planted bugs for reads that allocate no timestamp.
func newestMutants() []MutantCase {
	newest := []string{"lists", "transactions", "crossing"}
	return []MutantCase{
		{Mutant: invariant.NewestLate, Scenarios: newest, Seeds: 20},
		{Mutant: invariant.NewestDeleted, Scenarios: newest, Seeds: 20},
		{Mutant: invariant.NewestAnyway, Scenarios: newest, Seeds: 10},
		{Mutant: invariant.NewestGoesOn, Scenarios: newest, Seeds: 10},
		{Mutant: invariant.BoundIgnored, Scenarios: newest, Seeds: 10},
		{Mutant: invariant.BoundPrefetched, Scenarios: []string{"batched"}, Seeds: 2},
		{Mutant: invariant.BoundObserved, Scenarios: newest, Seeds: 10},
		{Mutant: invariant.NewestCollected, Scenarios: []string{"collected"}, Seeds: 2, Harmless: "a node observes a new timestamp every second, so no response's validity ends below the GC threshold; the stories of package partition show the bug"},
	}
}

func limitMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.QueueUnbounded, Scenarios: []string{"overload"}, Seeds: 3},
		{Mutant: invariant.ReadLeak, Scenarios: []string{"overload", "quorum"}, Seeds: 6},
	}
}

// FindMutant looks up a planted bug by name.
func FindMutant(name string) (MutantCase, bool) {
	for _, m := range Mutants() {
		if string(m.Mutant) == name {
			return m, true
		}
	}
	return MutantCase{}, false
}

// Verdict is the result of searching for one planted bug.
type Verdict struct {
	Case      MutantCase
	Seeds     int        // number of seeds that were run
	Scenario  string     // the scenario that detected the bug
	Seed      uint64     // the seed that detected the bug
	Violation *Violation // nil if the bug was not detected
}

// OK reports whether the result is as expected: a violation, unless the bug is harmless.
func (v Verdict) OK() bool { return (v.Violation == nil) == (v.Case.Harmless != "") }

func (v Verdict) String() string {
	name := string(v.Case.Mutant)
	switch {
	case v.Case.Harmless != "" && v.Violation == nil:
		return fmt.Sprintf("%s harmless, as it must be, after %d seeds: %s", name, v.Seeds, v.Case.Harmless)
	case v.Violation == nil:
		return fmt.Sprintf("%s MISSED after %d seeds of %v", name, v.Seeds, v.Case.Scenarios)
	}
	return fmt.Sprintf("%s caught after %d seeds by %q in %s, seed %d", name,
		v.Seeds, v.Violation.Check, v.Scenario, v.Seed)
}

// Hunt searches for one planted bug, starting at seed. The bug is enabled in the whole process
// until Hunt returns.
func Hunt(c MutantCase, seed uint64) (Verdict, error) {
	if !invariant.MutantsBuilt {
		return Verdict{}, kv.Errorf(kv.Invalid, "this binary has no planted bugs: run `make mutants` and use bin/kvd-mutants")
	}
	invariant.Plant(c.Mutant)
	defer invariant.Plant("")
	v := Verdict{Case: c}
	seed += c.SkipSeeds
	for ; v.Seeds < c.Seeds; seed++ {
		name := c.Scenarios[v.Seeds%len(c.Scenarios)]
		v.Seeds++
		r, err := Run(Config{Seed: seed, Scenario: Find(name), Duration: c.Duration})
		if err != nil {
			return v, err
		}
		if r.Violation != nil {
			v.Scenario = name
			v.Seed = seed
			v.Violation = r.Violation
			return v, nil
		}
	}
	return v, nil
}

// HuntAll searches for the named planted bugs, or for all if names is empty, and prints one line
// per bug. It reports whether every verdict is OK.
func HuntAll(out io.Writer, names []string, seed uint64) (bool, error) {
	cases := Mutants()
	if len(names) > 0 {
		cases = nil
		for _, n := range names {
			c, ok := FindMutant(n)
			if !ok {
				return false, kv.Errorf(kv.Invalid, "mutant %q is not known", n)
			}
			cases = append(cases, c)
		}
	}
	all := true
	for _, c := range cases {
		v, err := Hunt(c, seed)
		if err != nil {
			return false, err
		}
		all = all && v.OK()
		if _, err := fmt.Fprintln(out, v); err != nil {
			return false, err
		}
	}
	return all, nil
}
