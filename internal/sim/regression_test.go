package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

// regressions are runs that once found a bug. Any change to the protocol turns a seed into a
// different run, so each has a proof that its case is still tested.
var regressions = []struct {
	about    string
	scenario string
	nodes    int
	loops    int
	seed     uint64
	duration time.Duration
	proof    proof
}{
	{"a node that has no replica of the system partition must find the oracle", "general", 4, 0, 1, 6 * time.Second, reaches(grantOutsideCore)},
	{"the second of two founders has no replica of the system partition at first", "general", 2, 0, 1, 6 * time.Second, reaches(grantOutsideCore)},
	{"a damaged replica of the system partition is replaced like all others, and the engine is not flushed for ever because of it", "bitrot", 0, 0, 12, 8 * time.Second, reaches(coreDamaged)},
	{"the leader of the system partition changes its own replicas", "bitrot", 0, 0, 7, 8 * time.Second, reaches(coreChangesReplicas)},
	{"a scan goes on at a timestamp that the next leader has not heard of", "transactions", 0, 0, 5, 5 * time.Second, reaches(scanAheadOfLeader)},
	{"a replica that was destroyed twice between two flushes is forgotten once", "moving", 0, 1, 2, 60 * time.Second, plantedAs("ForgottenTwice")},
	{"draws whose askers have given up do not pile up while the oracle cannot be reached", "overload", 0, 0, 2, 3 * time.Second, reaches(drawsFillPartition)},
	{"marks of ids that were never seen take room in the window like others", "overload", 0, 0, 4, 6 * time.Second, unknownIDsFillTheWindow},
	{"a sum for an older leader's comparison is not taken for one of this leader's", "enginefull", 0, 0, 1, 20 * time.Second, plantedAs("CheckIDShared")},
	{"the log keeps what it holds of a replica that was found damaged while it ran", "enginerot", 0, 0, 21, 5 * time.Second, reaches(damagedWhileRunning)},
	{"the followers of a leader that was stopped as damaged elect another one", "enginerot", 0, 0, 8, 20 * time.Second, plantedAs("NoFarewell")},
	{"damage beside the keys that a snapshot replaces takes nothing with it", "enginerot", 0, 0, 39, 20 * time.Second, plantedAs("ExciseUnchecked")},
	{"the first write of a cluster comes from a client that has heard of no timestamp", "hot", 0, 0, 3, 2 * time.Second, commitBeforeAnyTimestamp},
	{"an addition that is prepared again after its resolve does not change the version that it made", "late", 0, 0, 1, 30 * time.Second, plantedAs("ResolvedAgain")},
	{"a replica that goes, comes back and goes again is forgotten by the log once", "moving", 0, 3, 2100, 10 * time.Second, plantedAs("ForgottenTwice")},
	{"what a replaced leader closes is not believed at an index from before", "deaf", 0, 0, 26113012, 0, plantedAs("ClosedKeepsIndex")},
	{"a segment that a crash left beside the spare that it became is one spare", "crossing", 0, 0, 301130, 60 * time.Second, plantedAs("SpareCountedTwice")},
	{"a turn whose effects wait for the end of a pause is not overtaken", "parallel-crossing", 0, 0, 301296, 60 * time.Second, faultsEndDuringFreeze},
	{"a follower between two promises sends its sum to who asked for it", "followers", 0, 0, 990057, 60 * time.Second, plantedAs("SumNeedsLeader")},
	{"both rounds of a parallel commit that come once more when all is over are refused", "parallel-late", 0, 0, 322, 6 * time.Second, plantedAs("StageOver")},
	{"draws of terms that have ended do not pile up while the oracle cannot be reached", "feeds-moving", 0, 0, 382208188, 0, plantedAs("DrawsOutliveTerm")},
	{"a partition that is split off while replicas are compared is compared too", "split-sizes", 0, 0, 666108628, 0, duringSplit((*World).replicasEqual)},
	{"the final versions include those of a partition that is just being split off", "split-sizes", 0, 0, 407332042, 0, duringSplit(func(w *World) { w.ledger() })},
	{"a trap cuts no link after the faults have ended", "slowacks", 0, 0, 938957735, 0, faultsEndDuringTrap},
	{"the copy of the core at a node that has just started is no proof that a keyspace was dropped", "split-crashes", 0, 0, 4, 7 * time.Second, plantedAs("LocalMapProvesDrop")},
	{"a node whose replica of the core was removed behind its back finds the next leader", "live-removed", 0, 0, 5, 0, plantedAs("RemovedTrusted")},
	{"questions for the time do not pile up while leaderships begin and the oracle is silent", "moving-core", 0, 0, 4, 8 * time.Second, plantedAs("TimeRequestsPileUp")},
	{"a plan moves no leader to a node that has begun to rest since its snapshot", "gray-one-disk", 0, 0, 1798832137, 0, movesLeadersTwiceAtMost},
	{"a dispute is not injected between the checksums of one comparison", "disputed", 0, 0, 1798891112, 2 * time.Second, disputes},
	{"a client whose commit arrives twice does not take a full disk's refusal as final", "enginefull", 0, 0, 1799024400, 0, reaches(duplicateMeetsFullDisk)},
	{"nodes that share one name in --join do not each found a cluster", "boot-founding", 0, 0, 1, 0, plantedAs("OwnEchoFounds")},
	{"a restored majority imports its snapshot although another list has taken a founder", "boot-restoring", 0, 0, 138, 0, plantedAs("TakenFounderAwaited")},
	{"restored members break a tie between two unfinished clusters", "boot-restoring", 0, 0, 1142, 0, plantedAs("TieStallsRestore")},
	{"a restarted node refuses a namesake while its registry is still old", "boot-grown", 0, 0, 5013, 0, plantedAs("NamesakeLinked")},
	{"a directory that is mounted elsewhere right after the founding is refused", "boot-foreign", 0, 0, 9900000539, 0, plantedAs("FirstAddressUnknown")},
	{"an intact node ignores the refusal of a copy that is exiting", "boot-grown", 0, 0, 9910000449, 0, plantedAs("MuteRefuserBelieved")},
	{"two clones of an empty store are not listed as one founder", "boot-founding", 0, 0, 43, 0, plantedAs("ClonesCountOnce")},
	{"an intact leader opens no link to the node that has its peer's ID from a copy", "boot-grown", 0, 0, 28, 0, plantedAs("NamesakeLinked")},
	{"the final comparison waits for a replica that a returned directory lacks", "witnessed", 0, 0, 16, 0, directoryReturnsToLeader},
}

// proof fails unless the case of a regression is still tested. It receives the seed's run.
type proof func(*testing.T, Config, *Result)

// reaches requires a run that reaches a situation. If the seed has drifted away from it, the next
// seeds are run until one does, and all of them must pass.
func reaches(x situation) proof {
	const seedsMax = 30
	return func(t *testing.T, c Config, r *Result) {
		for seeds := 1; r.reached[x] == 0; seeds++ {
			if seeds == seedsMax {
				t.Fatalf("none of %d seeds reaches the case that %s: adjust the scenario", seeds, x)
			}
			c.Seed++
			r = mustPass(t, c)
		}
		t.Logf("seed %d reaches the case %d times", c.Seed, r.reached[x])
	}
}

// plantedAs names the planted bug that undoes the fix. `make mutants` fails if no test detects it.
func plantedAs(bug string) proof {
	return func(t *testing.T, _ Config, _ *Result) {
		if !planted(t)[bug] {
			t.Errorf("test/checkers/planted/bugs has no bug %s", bug)
		}
	}
}

// movesLeadersTwiceAtMost requires that leaders have left the slow node. The race itself is a case of
// TestPlanIsOvertaken in package core, because a seed can drift away from it.
func movesLeadersTwiceAtMost(t *testing.T, _ Config, r *Result) {
	if n := r.Counts["most leader changes"]; n < 1 || n > 2 {
		t.Errorf("a partition has had %d new leaders", n)
	}
}

// disputes requires that every replica of the core was made to differ.
func disputes(t *testing.T, _ Config, r *Result) {
	if n := r.Counts["divergence"]; n != 3 {
		t.Errorf("%d replicas have diverged", n)
	}
}

func TestRegressions(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	for _, x := range regressions {
		c := Config{Seed: x.seed, Scenario: Find(x.scenario), Nodes: x.nodes, LoopsMax: x.loops, Duration: x.duration}
		t.Run(fmt.Sprint(x.scenario, "-", x.seed), func(t *testing.T) {
			t.Log(x.about)
			x.proof(t, c, mustPass(t, c))
		})
	}
}

// A consistency check must not wait for its timeout if a checksum is lost on a connection that stays open.
func TestCheckOutlivesALostChecksum(t *testing.T) {
	skipIfShort(t)
	c := base("lost-checksums", "")
	c.Load.Clients, c.Network.Break, c.Network.Drop, c.Process.Engine.Check = 1, 0, 0.05, 50*time.Millisecond
	if v := mustRun(t, Config{Seed: 1, Scenario: c, Duration: 3 * time.Second}).Violation; v != nil {
		t.Error(v)
	}
}
