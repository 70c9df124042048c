package sim

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	spendMemory()
	os.Exit(m.Run())
}

// smoke lists short runs of each kind of scenario, which every change should pass before review.
var smoke = []struct {
	scenario string
	seeds    []uint64
	duration time.Duration
	nodes    int
}{
	{"general", []uint64{1, 2}, 6 * time.Second, 0},
	{"moving", []uint64{1}, 6 * time.Second, 0},
	{"moving-core", []uint64{1}, 6 * time.Second, 0},
	{"quorum", []uint64{1}, 4 * time.Second, 0},
	{"storage", []uint64{1, 2}, 5 * time.Second, 0},
	{"bitrot", []uint64{2}, 8 * time.Second, 0},
	{"transactions", []uint64{1, 2}, 5 * time.Second, 0},
	{"window", []uint64{1}, 5 * time.Second, 0},
	{"hot", []uint64{1}, 5 * time.Second, 0},
	{"overload", []uint64{1, 2}, 4 * time.Second, 0},
	{"ahead", []uint64{1}, 4 * time.Second, 0},
	{"stalegrants", []uint64{1}, 5 * time.Second, 0},
	{"enginefull", []uint64{1, 2}, 6 * time.Second, 0},
	{"enginefault", []uint64{1}, 6 * time.Second, 0},
	{"enginerot", []uint64{3}, 8 * time.Second, 0},
	{"enginesectors", []uint64{1}, 8 * time.Second, 0},
	{"rejoin", []uint64{1}, 8 * time.Second, 0},
	{"carried", []uint64{1}, 11 * time.Second, 0},
	{"general", []uint64{1}, 4 * time.Second, 5},
	{"loops", []uint64{1, 2}, 6 * time.Second, 0},
	{"looptraps", []uint64{1}, 6 * time.Second, 0},
	{"crossing", []uint64{1, 2}, 6 * time.Second, 0},
	{"drops", []uint64{1}, 6 * time.Second, 0},
	{"drops-forced", []uint64{1}, 6 * time.Second, 0},
	{"lists", []uint64{1}, 4 * time.Second, 0},
	{"transfers", []uint64{1}, 4 * time.Second, 0},
	{"skews", []uint64{1}, 4 * time.Second, 0},
	{"forks", []uint64{1}, 4 * time.Second, 0},
	{"cycles", []uint64{1}, 4 * time.Second, 0},
	{"handovers", []uint64{1}, 4 * time.Second, 0},
	{"outcomes", []uint64{1}, 4 * time.Second, 0},
	{"followers", []uint64{1, 2}, 5 * time.Second, 0},
	{"parallel-crossing", []uint64{1, 2}, 6 * time.Second, 0},
	{"parallel-mixed", []uint64{1}, 5 * time.Second, 0},
	{"parallel-terms", []uint64{1}, 5 * time.Second, 0},
	{"turns", []uint64{1}, 5 * time.Second, 0},
	{"live-turns", []uint64{1}, 0, 0},
	{"closing", []uint64{1}, 4 * time.Second, 0},
	{"deaf", []uint64{1}, 6 * time.Second, 0},
	{"lastwords", []uint64{1}, 6 * time.Second, 0},
	{"stale-regions", []uint64{1}, 15 * time.Second, 0},
	{"twice", []uint64{1}, 4 * time.Second, 0},
	{"volatile", []uint64{1}, 4 * time.Second, 0},
	{"arriving", []uint64{1}, 6 * time.Second, 0},
	{"copying", []uint64{1}, 0, 0},
	{"goesback", []uint64{1}, 10 * time.Second, 0},
	{"lastwrite", []uint64{1}, 10 * time.Second, 0},
	{"time-ahead", []uint64{1}, 0, 0},
	{"shortened", []uint64{1}, 8 * time.Second, 0},
	{"older", []uint64{1}, 8 * time.Second, 0},
	{"forgetful", []uint64{1}, 6 * time.Second, 0},
	{"ancient", []uint64{1}, 15 * time.Second, 0},
	{"witnessed", []uint64{1}, 12 * time.Second, 0},
	{"unsuspected", []uint64{1}, 6 * time.Second, 0},
	{"unmounted", []uint64{1}, 30 * time.Second, 0},
	{"unreadable", []uint64{1}, 6 * time.Second, 0},
	{"onelost", []uint64{1}, 20 * time.Second, 0},
	{"unproved", []uint64{1}, 0, 0},
	{"lagging", []uint64{1}, 0, 0},
	{"shedding", []uint64{1}, 0, 0},
	{"shrinking", []uint64{1}, 0, 0},
	{"gathering", []uint64{1}, 0, 0},
	{"feeds", []uint64{1, 2}, 5 * time.Second, 0},
	{"feeds-parallel", []uint64{1}, 5 * time.Second, 0},
	{"feeds-moving", []uint64{1}, 4 * time.Second, 0},
	{"revised", []uint64{1, 2}, 4 * time.Second, 0},
	{"revised-quick", []uint64{1}, 3 * time.Second, 0},
	{"revised-still", []uint64{1}, 8 * time.Second, 0},
	{"revised-cut", []uint64{1}, 8 * time.Second, 0},
	{"revised-once", []uint64{1}, 4 * time.Second, 0},
	{"revised-forgetful", []uint64{1}, 4 * time.Second, 0},
	{"revised-hasty", []uint64{1}, time.Second, 0},
	{"revised-import", []uint64{1, 2}, 0, 0},
	{"expiring", []uint64{1}, 6 * time.Second, 0},
	{"expiring-quorum", []uint64{1}, 6 * time.Second, 0},
	{"expiring-general", []uint64{1}, 6 * time.Second, 0},
	{"expiring-moving", []uint64{1}, 6 * time.Second, 0},
	{"expiring-backlog", []uint64{1}, 9 * time.Second, 0},
	{"expiring-upgrade", []uint64{1}, 0, 0},
	{"expiring-indexed", []uint64{1}, 6 * time.Second, 0},
	{"expiring-drift", []uint64{1}, 6 * time.Second, 0},
	{"expiring-found", []uint64{1}, 4 * time.Second, 0},
	{"expiring-late", []uint64{1}, 6 * time.Second, 0},
	{"splitting", []uint64{1}, 10 * time.Second, 0},
	{"split-crashes", []uint64{1}, 6 * time.Second, 0},
	{"users", []uint64{1}, 8 * time.Second, 0},
	{"successors", []uint64{1}, 8 * time.Second, 0},
	{"split-lost", []uint64{1}, 4 * time.Second, 0},
	{"split-behind", []uint64{1}, 0, 0},
	{"split-gap", []uint64{1}, 0, 0},
	{"gray", []uint64{1}, 6 * time.Second, 0},
	{"distant-failovers", []uint64{1}, 12 * time.Second, 0},
	{"distant-transfers", []uint64{1}, 8 * time.Second, 0},
	{"time-outages", []uint64{1}, 50 * time.Second, 0},
	{"time-jumps", []uint64{1}, 30 * time.Second, 0},
	{"time-jumps-alone", []uint64{1}, 30 * time.Second, 0},
	{"time-slow", []uint64{1}, 20 * time.Second, 0},
	{"additions", []uint64{1}, 2 * time.Second, 0},
	{"merge-traps", []uint64{2}, 8 * time.Second, 0},
	{"merge-lost", []uint64{1}, 4 * time.Second, 0},
	{"lasting", []uint64{2}, 0, 0},
	// A leader's disk hangs during a move (L82), and a sweep moves an entry behind its own progress.
	{"lasting-five", []uint64{1799077802, 7200000038}, 0, 0},
	// A link without a relay flaps (L119), and a relay refuses the tunnel of a snapshot (L123).
	{"lasting-bare", []uint64{1, 8310000592, 9200000022}, 0, 0},
	{"lasting-seven", []uint64{1, 8410000207}, 0, 0},   // Nodes regain a flapping peer seconds apart (L122).
	{"lasting-brief", []uint64{5}, 0, 0},               // Probes pass between brief failures (L106).
	{"lasting-bystanders", []uint64{9100000028}, 0, 0}, // Two flapping nodes have few replicas (Z20).
	{"routed-leases", []uint64{1}, 8 * time.Second, 0},
	{"version-held", []uint64{1}, 8 * time.Second, 0},
	{"late-rollbacks", []uint64{3}, 12 * time.Second, 0},
	{"routed-upgrade", []uint64{1}, 8 * time.Second, 0},
	{"refusals", []uint64{1}, 3 * time.Second, 0},
	{"refusals-parallel", []uint64{1}, 2 * time.Second, 0},
	{"regions-stopping", []uint64{1}, 0, 0},
	{"regions-preferred", []uint64{9800000004}, 0, 0}, // The new term overtakes the successor's vote request (L33).
	{"regions-near", []uint64{2}, 0, 0},
	{"regions-flapping", []uint64{8510000325}, 0, 0}, // A new leader fails before its next report (Z18).
	{"leases", []uint64{1}, 6 * time.Second, 0},
	{"suspended", []uint64{1}, 6 * time.Second, 0},
	{"suspended-oracle", []uint64{1}, 6 * time.Second, 0},
	{"suspended-general", []uint64{1}, 6 * time.Second, 0},
	{"suspended-core", []uint64{1}, 12 * time.Second, 0},
	{"suspended-pair", []uint64{1}, 9 * time.Second, 0},
	{"suspended-locks", []uint64{1}, 0, 0},
	{"disputed-data", []uint64{1}, 0, 0},
	{"lasting-relay", []uint64{1}, 0, 0},
	{"revised-recreated", []uint64{1}, 6 * time.Second, 0},
	{"bursts", []uint64{1}, 2 * time.Second, 0},
	{"bursts-queues", []uint64{1}, 2 * time.Second, 0},
	{"copying-locks", []uint64{1}, 0, 0},
	{"flooded", []uint64{1}, 0, 0},
	{"copying-voter", []uint64{1}, 0, 0},
	{"copying-laggard", []uint64{1}, 0, 0},
	{"lasting-lossy", []uint64{1}, 0, 0},
}

// briefEvery is the distance between the rows of smoke that even the short tests run.
const briefEvery = 24

// TestSeedsTwice checks that a sample of the seeds passes, and that a second run is identical.
func TestSeedsTwice(t *testing.T) {
	for i := 0; i < len(smoke); i += briefEvery {
		runSmoke(t, i)
	}
}

func TestRemainingSeedsTwice(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	for i := range smoke {
		if i%briefEvery != 0 {
			runSmoke(t, i)
		}
	}
}

// runSmoke runs each seed of one row of smoke twice.
func runSmoke(t *testing.T, row int) {
	x := smoke[row]
	for _, seed := range x.seeds {
		c := Config{Seed: seed, Scenario: Find(x.scenario), Duration: x.duration, Nodes: x.nodes}
		first := mustRun(t, c)
		if first.Violation != nil {
			t.Errorf("%s, seed %d: %s", x.scenario, seed, first.Violation)
			continue
		}
		if c.Scenario.Process.Split != 0 && first.Counts["split"] == 0 {
			t.Errorf("%s, seed %d: nothing was split", x.scenario, seed)
		}
		if strings.HasPrefix(x.scenario, "merge-") && first.Counts["merge"] == 0 {
			t.Errorf("%s, seed %d: nothing was merged", x.scenario, seed)
		}
		if second := mustRun(t, c); second.Digest != first.Digest || second.Events != first.Events || second.Ops != first.Ops {
			t.Errorf("%s, seed %d: the digests of two runs are %016x and %016x", x.scenario, seed, first.Digest, second.Digest)
		}
	}
}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it simulates for seconds")
	}
}

func mustRun(t *testing.T, c Config) *Result {
	t.Helper()
	r, err := Run(c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// mustPass is like mustRun, but also fails on a violation.
func mustPass(t *testing.T, c Config) *Result {
	t.Helper()
	r := mustRun(t, c)
	if r.Violation != nil {
		t.Fatalf("%s, seed %d: %s", c.Scenario.Name, c.Seed, r.Violation)
	}
	return r
}

func TestScriptedScenarios(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	for _, name := range []string{"frame", "jointunion", "live-unheard", "live-back", "live-deaf", "live-silent", "live-restarted", "live-stopping", "live-idle", "live-loop", "live-core", "live-outside", "live-removed", "live-stranger", "live-demoted", "live-large", "live-behind", "live-hung", "lasting-cutoff", "lasting-cable", "lasting-spares", "lasting-move", "members", "pair", "five-replicas", "merge-lagging", "merge-unflushed", "merge-behind", "merge-thresholds", "merge-awaited"} {
		if v := mustRun(t, Config{Seed: 1, Scenario: Find(name)}).Violation; v != nil {
			t.Errorf("%s: %s", name, v)
		}
	}
}

// TestGrayFailures checks that slow components cause no more failed requests and leader changes
// than their budget allows.
func TestGrayFailures(t *testing.T) {
	testenv.Long(t)
	for _, c := range grayScenarios() {
		if !c.Limits.Budget.Judged {
			continue
		}
		if v := mustRun(t, Config{Seed: 1, Scenario: c, Duration: min(c.Duration, 20*time.Second)}).Violation; v != nil {
			t.Errorf("%s: %s", c.Name, v)
		}
	}
}

func TestThinLink(t *testing.T) {
	if v := mustRun(t, Config{Seed: 1, Scenario: thinLink()}).Violation; v != nil {
		t.Error(v)
	}
}

// TestWorkIsDone checks that a passing seed is not vacuous: every workload must succeed, faults and
// elections must happen, and the linearizability search must cover nearly all keys.
func TestWorkIsDone(t *testing.T) {
	scenario, succeeded := Find("general"), map[string]bool{}
	scenario.Load.Clients = 0
	for _, share := range scenario.Load.Mix {
		scenario.Load.Clients += share.Weight // with fewer clients, the last workloads get none
	}
	for name, run := range workloads {
		t.Cleanup(func() { workloads[name] = run })
		workloads[name] = func(c *client, then func()) {
			first := len(c.w.hist.ops.Ops)
			run(c, func() {
				for _, op := range c.w.hist.ops.Ops[first:] {
					succeeded[name] = succeeded[name] || op.Client == c.id && op.Result == check.Done
				}
				then()
			})
		}
	}
	r := mustPass(t, Config{Seed: 3, Scenario: scenario, Duration: 10 * time.Second})
	for _, share := range scenario.Load.Mix {
		if !succeeded[share.Name] {
			t.Errorf("no operation of workload %q succeeded", share.Name)
		}
	}
	if r.Counts["crash"]+r.Counts["loop stalled"]+r.Counts["engine full"] == 0 {
		t.Errorf("no process had a fault: %v", r.Counts)
	}
	for what, least := range map[string]int{"commit": 200, "read": 100, "scan": 50, "election": 6} {
		if r.Counts[what] < least {
			t.Errorf("%d of %q happened, want at least %d: %v", r.Counts[what], what, least, r.Counts)
		}
	}
	if skipped, searched := r.Counts["keys not searched"]; !searched || skipped > 3 {
		t.Errorf("the linearizability search ran: %t, and skipped %d keys", searched, skipped)
	}
}

// TestRevisionedWorkIsDone is like TestWorkIsDone, for revisioned keyspaces. It sums several seeds,
// because some events are rare.
func TestRevisionedWorkIsDone(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	counts := map[string]int{}
	for seed := range uint64(4) {
		r := mustRun(t, Config{Seed: seed, Scenario: Find("revised-quick")})
		if r.Violation != nil {
			t.Fatal(r.Violation)
		}
		for what, n := range r.Counts {
			counts[what] += n
		}
	}
	for what, least := range map[string]int{
		"revisions": 800, "revised txn": 2000, "revised range": 2000, "revised changes": 800, "revised lease": 100, "revised compaction": 8,
		"changes collected": 1, "revised changes too old": 1, "revised txn no lease": 1, "revised txn too old": 1, "revised txn invalid": 1,
	} {
		if counts[what] < least {
			t.Errorf("%d of %q happened, want at least %d: %v", counts[what], what, least, counts)
		}
	}
}

// TestExpiringWorkIsDone is like TestWorkIsDone, for expiring keys.
func TestExpiringWorkIsDone(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	for scenario, want := range map[string]map[string]int{
		"expiring":         {"commit": 300, "keys expired": 100, "folds": 10, "revised lease": 50, "election": 6},
		"expiring-moving":  {"keys expired": 100, "split": 2, "merge": 1, "snapshot": 2},
		"expiring-upgrade": {"expired keys removed": 50, "adoptions logged": 50, "crashes in conversions": 1},
		"expiring-indexed": {"commit": 400, "expired keys removed": 100, "entries filed again": 5, "revised lease": 50},
	} {
		r := mustPass(t, Config{Seed: 1, Scenario: Find(scenario)})
		for what, least := range want {
			if r.Counts[what] < least {
				t.Errorf("%s: %d of %q happened, want at least %d: %v", scenario, r.Counts[what], what, least, r.Counts)
			}
		}
	}
}

// TestDifferentSeedsDiffer guards against a world that ignores its seed.
func TestDifferentSeedsDiffer(t *testing.T) {
	c := Config{Seed: 1, Scenario: Find("hot"), Duration: time.Second}
	a := mustRun(t, c)
	c.Seed = 2
	if b := mustRun(t, c); a.Digest == b.Digest {
		t.Fatal("two seeds give one digest")
	}
}

// TestScenariosAreWhole checks that scenario names are unique, and that all referenced workloads,
// traps and scenarios exist.
func TestScenariosAreWhole(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range scenarios() {
		if seen[c.Name] || c.Name == "" || c.About == "" {
			t.Errorf("scenario %q has no name of its own, or no description", c.Name)
		}
		seen[c.Name] = true
		for _, x := range c.Load.Mix {
			if workloads[x.Name] == nil {
				t.Errorf("scenario %s: workload %q is not known", c.Name, x.Name)
			}
		}
		for _, x := range c.Traps {
			if aimedTraps[x.Name] == nil && diskTraps[x.Name] == nil && !slices.Contains([]string{"xfer", "joint", "ingestfull", "late", "confirm", "twice", "stages", "terms", "murders", "promises", lostValidations}, x.Name) {
				t.Errorf("scenario %s: trap %q is not known", c.Name, x.Name)
			}
		}
	}
	for _, m := range Mutants() {
		for _, name := range m.Scenarios {
			if !seen[name] {
				t.Errorf("mutant %s: scenario %q is not known", m.Mutant, name)
			}
		}
	}
}
