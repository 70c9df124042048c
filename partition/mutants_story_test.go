//go:build mutants

package partition

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted/bugs"
)

// notInStories lists the planted bugs of this package that no script can show, with the reason.
var notInStories = map[invariant.Mutant]string{
	"FollowerLocksCut": "it needs over a thousand locks; the tests of package view show it",
	"LatePageShown":    "it is about revisioned keyspaces; the simulator shows it",
	"LockedPastServed": "the node confirms the leadership; the simulator shows it",
	"PCTimeout":        "it is right as well (P8), and no rule is off",
	"RevisionApart":    "it is about revisioned keyspaces; the simulator shows it",

	"AdoptionRewrites":  otherExpiry,
	"AdoptsAnyVersion":  otherExpiry,
	"DueKeysServed":     otherExpiry,
	"FoldEndsTTL":       otherExpiry,
	"HiddenByObserved":  otherExpiry,
	"HiddenByTimestamp": otherExpiry,
	"LeasesUnlisted":    otherExpiry,
	"OverdueScanned":    otherExpiry,
	"UnscheduledLost":   otherExpiry,
}

const otherExpiry = "no story has its case of expiry; the simulator shows it"

// onlyInStories lists the planted bugs of this package that the simulator does not reach.
var onlyInStories = []invariant.Mutant{
	invariant.AppendDivided,
	invariant.AppendOverwritten,
	invariant.IndexUndrained,
	invariant.OverdueCommitted,
	invariant.PipeStaleBase,
}

// TestStoriesShowMutants checks that each planted bug of this package and of txn changes the output
// of a script that covers one of the bug's rules.
func TestStoriesShowMutants(t *testing.T) {
	defer invariant.Plant("")
	paths, err := filepath.Glob("testdata/*")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no stories: %v", err)
	}
	rules := rulesByMutant(t)
	for _, m := range onlyInStories {
		if !slices.Contains(plantedHere(t), m) || notInStories[m] != "" {
			t.Errorf("no story is checked for %s", m)
		}
	}
	for _, m := range plantedHere(t) {
		exempt, candidates := notInStories[m] != "", paths
		if !exempt && len(rules[m]) > 0 {
			candidates = slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
				return !slices.ContainsFunc(shows(t, path), func(rule string) bool { return slices.Contains(rules[m], rule) })
			})
		}
		shown := ""
		for _, path := range candidates {
			if shown = deviation(t, path, m); shown != "" {
				break
			}
		}
		switch {
		case exempt && shown != "":
			t.Errorf("%s is shown by %s", m, shown)
		case !exempt && shown == "":
			t.Errorf("%s, of the rules %v, changes none of the %d stories that should show it", m, rules[m], len(candidates))
		}
		t.Logf("%s %v: %s", m, rules[m], shown)
	}
}

// plantedHere returns the planted bugs of this package and of txn.
func plantedHere(t *testing.T) []invariant.Mutant {
	t.Helper()
	hunks, err := bugs.Hunks("partition", "txn")
	if err != nil {
		t.Fatal(err)
	}
	found := map[invariant.Mutant]bool{}
	for _, h := range hunks {
		for _, b := range h.Bugs {
			found[invariant.Mutant(b)] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// rulesByMutant returns, for each planted bug, the design rules that name it in brackets.
func rulesByMutant(t *testing.T) map[invariant.Mutant][]string {
	t.Helper()
	named := map[invariant.Mutant][]string{}
	rule := ""
	for _, line := range strings.Split(readFile(t, "../docs/design/transactions.md"), "\n") {
		if m := regexp.MustCompile(`^\s*(?:\*\*)?([A-Z]\d+[a-z]?)\. `).FindStringSubmatch(line); m != nil {
			rule = m[1]
		}
		for _, b := range regexp.MustCompile(`\[([^\]]*)\]`).FindAllStringSubmatch(line, -1) {
			for _, name := range regexp.MustCompile(`\w+`).FindAllString(b[1], -1) {
				named[invariant.Mutant(name)] = append(named[invariant.Mutant(name)], rule)
			}
		}
	}
	return named
}

// shows returns the rules in a script's "Shows" line. Package sim checks the form of that line.
func shows(t *testing.T, path string) []string {
	t.Helper()
	if m := regexp.MustCompile(`(?m)^# Shows (.*)\.$`).FindStringSubmatch(readFile(t, path)); m != nil {
		return strings.Split(m[1], ", ")
	}
	return nil
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// deviation returns the first output of a script that a planted bug changes, or "" if there is
// none.
func deviation(t *testing.T, path string, m invariant.Mutant) (where string) {
	t.Helper()
	invariant.Plant(m)
	defer func() {
		if r := recover(); r != nil {
			where = fmt.Sprint(r)
		}
	}()
	quiet := giveUp{t}
	s := newStory(quiet, path)
	datadriven.RunTestAny(quiet, path, func(_ testing.TB, d *datadriven.TestData) string {
		if got := s.step(d); got != d.Expected {
			panic(fmt.Sprintf("%s: %s", d.Pos, strings.ReplaceAll(got, "\n", "; ")))
		}
		return d.Expected
	})
	return ""
}

// giveUp is a testing.TB that panics instead of failing the test, and discards log messages.
type giveUp struct{ testing.TB }

func (giveUp) Logf(string, ...any) {}

func (giveUp) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

func (giveUp) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
