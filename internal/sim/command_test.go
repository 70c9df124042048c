package sim

import (
	"bytes"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	c := Command()
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs(args)
	err := c.Execute()
	return out.String(), err
}

func TestCommandPrintsTheSameTwice(t *testing.T) {
	args := []string{"--seed", "7", "--seeds", "2", "--duration", "1s", "--scenario", "hot"}
	first, err := run(t, args...)
	if err != nil {
		t.Fatal(err)
	}
	second, err := run(t, args...)
	if err != nil || first != second {
		t.Fatalf("two runs of the same arguments print\n%s\nand\n%s (%v)", first, second, err)
	}
	if n := strings.Count(first, "\n"); n != 2 {
		t.Fatalf("two seeds print %d lines:\n%s", n, first)
	}
}

func TestCommandListsScenarios(t *testing.T) {
	if out, err := run(t, "--list"); err != nil || !slices.Equal(strings.Fields(out), Names()) {
		t.Errorf("--list prints %q (%v)", out, err)
	}
}

// TestCommandDescribesScenarios checks that --describe prints a description beside each name of
// --list, and that --scenario selects one of them, even the default.
func TestCommandDescribesScenarios(t *testing.T) {
	out, err := run(t, "--describe")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for line := range strings.Lines(out) {
		name, about, _ := strings.Cut(line, " ")
		if strings.TrimSpace(about) == "" {
			t.Errorf("the line %q has no description", line)
		}
		names = append(names, name)
	}
	if !slices.Equal(names, Names()) {
		t.Errorf("--describe prints the scenarios %q, want those of --list", names)
	}
	for _, name := range []string{"general", "marky"} {
		want := name + "  " + Find(name).About + "\n"
		if out, err := run(t, "--describe", "--scenario", name); err != nil || out != want {
			t.Errorf("--describe --scenario %s prints %q (%v), want %q", name, out, err, want)
		}
	}
}

func TestCommandRefuses(t *testing.T) {
	for _, args := range [][]string{
		{"--scenario", "nonsense"},
		{"--describe", "--scenario", "nonsense"},
		{"--workload", "nonsense"},
		{"--nodes", "99"},
		{"--duration", "-1s"},
		{"--mutant", "nonsense"},
		{"--trace", "/nonsense/file"},
		{"mutants", "nonsense"},
	} {
		_, err := run(t, args...)
		if kind := kv.KindOf(err); kind != kv.Invalid && kind != kv.Limit {
			t.Errorf("%q is answered by %v", args, err)
		}
	}
	if !invariant.MutantsBuilt {
		if _, err := run(t, "mutants", "NoMark"); kv.KindOf(err) != kv.Invalid {
			t.Errorf("a binary without planted bugs looks for one: %v", err)
		}
	}
}

// TestCommandTellsTheStory checks that the report of a failed seed includes the preceding events.
func TestCommandTellsTheStory(t *testing.T) {
	c := base("doomed", "for this test: it ends with a violation")
	c.Duration = 1e9
	c.Script.Act = func(w *World) {
		w.after(500*ms, func() { w.violate("a check", string(w.key(0, "reg", 1)), "it is broken on purpose") })
	}
	cfg := Config{Seed: 1, Scenario: c}
	r := mustRun(t, cfg)
	if r.Violation == nil {
		t.Fatal("the violation is lost")
	}
	explained, err := explainFailure(cfg, r)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := runSeeds(&out, cfg, 1); !errors.Is(err, ErrViolation) {
		t.Errorf("the command returns %v, want ErrViolation", err)
	}
	text := out.String()
	for _, want := range []string{"VIOLATION a check at", "it is broken on purpose", "--seed 1", "leads p", "p0/reg001"} {
		if !strings.Contains(text, want) {
			t.Errorf("the story lacks %q:\n%s", want, text)
		}
	}
	if explained.Digest != r.Digest {
		t.Errorf("collecting the events changed the run: %016x, %016x", explained.Digest, r.Digest)
	}
}

// TestReportRepeatsTheRun checks that the command at the end of a failure's report has every flag
// that affects the run. Without one of them, it would simulate something else, and usually pass.
func TestReportRepeatsTheRun(t *testing.T) {
	c := Config{Seed: 7, Scenario: Find("hot"), Duration: 2 * time.Second, Nodes: 5, LoopsMax: 2, Workload: "counter"}
	failure := &Result{Violation: &Violation{}}
	const flags = " --scenario hot --seed 7 --duration 2s --nodes 5 --loops 2 --workload counter --trace FILE\n"
	for mutant, program := range map[string]string{"": "kvd sim", "NoSeen": "bin/kvd-mutants sim --mutant NoSeen"} {
		c.mutant = mutant
		if got, want := report(c, failure), "run it again: "+program+flags; !strings.HasSuffix(got, want) {
			t.Errorf("the report is\n%swant it to end with\n%s", got, want)
		}
	}
}

// TestReportFollowsTheEvidence falsifies the timestamp of an early commit, which only the checks at
// the end of the run detect. The report must show the life of that commit, and not the run's end.
func TestReportFollowsTheEvidence(t *testing.T) {
	var falsified *check.Op
	c := base("falsified", "for this test: the history contradicts the replicas")
	c.Duration, c.Load.Mix, c.Clients = time.Second, []Share{{"writer", 1}}, ClientFaults{}
	c.Script.Act = func(w *World) {
		w.after(500*ms, func() {
			ops := w.hist.ops.Ops
			falsified = ops[slices.IndexFunc(ops, func(o *check.Op) bool { return o.Kind == check.Commit && o.Result == check.Done })]
			falsified.Timestamp = 1
		})
	}
	cfg := Config{Seed: 1, Scenario: c}
	r := mustRun(t, cfg)
	if r.Violation == nil {
		t.Fatal("the falsified history passes")
	}
	r, err := explainFailure(cfg, r)
	if err != nil {
		t.Fatal(err)
	}
	story, id := strings.Join(r.Story, "\n"), falsified.ID.String()[:8]
	for _, event := range []string{"request", "logs", "answers", "done"} {
		if !regexp.MustCompile(" " + event + " .* " + id).MatchString(story) {
			t.Errorf("the report has no %q line for commit %s:\n%s", event, id, story)
		}
	}
	for _, line := range r.Story {
		clock, event, _ := strings.Cut(line, " ")
		if at, _ := time.ParseDuration(clock + "s"); ns(at) > falsified.Return+us && strings.Contains(event, " request ") {
			t.Fatalf("the report has requests from after the falsified commit:\n%s", story)
		}
	}
}

// TestTraceShowsOutcomes checks that the trace tells the responses to an outcome query apart.
func TestTraceShowsOutcomes(t *testing.T) {
	for outcome, want := range map[kv.Outcome]string{
		kv.OutcomeUnknown: "at 0 in term 2", kv.OutcomeCommitted: "at 0 in term 2 committed", kv.OutcomeAborted: "at 0 in term 2 aborted",
	} {
		if got := describeAnswer(answer{response: &kv.Response{Term: 2, Outcome: outcome}}); got != want {
			t.Errorf("the response with outcome %d is traced as %q, want %q", outcome, got, want)
		}
	}
}
