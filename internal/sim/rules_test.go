package sim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/checkers/planted/bugs"
)

var (
	ruleBegins = regexp.MustCompile(`^\s*(?:\*\*)?([A-Z]\d+[a-z]?)\. `)
	ruleID     = regexp.MustCompile(`^[A-Z]\d+[a-z]?$`)
	storyShows = regexp.MustCompile(`(?m)^# Shows(.*)$`)
	testShows  = regexp.MustCompile(`(?m)^Shows ([A-Z]\d.*)$`)
	bracketed  = regexp.MustCompile(`\[([^\]]*)\]`)
	ruleName   = regexp.MustCompile(`^\s*([A-Z][A-Za-z0-9]+)`)
	constant   = regexp.MustCompile(`Mutant\s*=\s*"(\w+)"`)
)

// named maps the bracketed names of planted bugs in the design rules to their files.
func named(t *testing.T) map[string]string {
	t.Helper()
	names := map[string]string{}
	files, err := filepath.Glob("../../docs/design/*.md")
	if err != nil || len(files) == 0 {
		t.Fatalf("no rules found: %v", err)
	}
	for _, f := range files {
		text := read(t, f)
		for _, b := range bracketed.FindAllStringSubmatch(text, -1) {
			for _, piece := range strings.FieldsFunc(b[1], func(r rune) bool { return r == ',' || r == ';' }) {
				if m := ruleName.FindStringSubmatch(piece); m != nil && len(m[1]) > 1 {
					names[m[1]] = f
				}
			}
		}
	}
	return names
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// planted returns the names of the planted bugs that have a diff hunk.
func planted(t *testing.T) map[string]bool {
	t.Helper()
	hunks, err := bugs.Hunks()
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]bool{}
	for _, h := range hunks {
		for _, b := range h.Bugs {
			all[b] = true
		}
	}
	return all
}

// TestRulesHaveMutants checks that each name in the rules is a planted bug or is explained in
// notPlanted, and that each planted bug is tested.
func TestRulesHaveMutants(t *testing.T) {
	cases := map[string]bool{}
	for _, c := range Mutants() {
		if cases[string(c.Mutant)] {
			t.Errorf("%s is in the table twice", c.Mutant)
		}
		cases[string(c.Mutant)] = true
	}
	// Package tests cover the bugs that the simulator cannot reach, such as bugs in TCP links or in
	// views that stay open during a write.
	shown := map[string]bool{}
	for _, tests := range []string{
		"../../mvcc/mutants_test.go", "../host/link/mutants_test.go", "../wal/mutant_test.go",
		"../../replication/mutants_test.go", "../etcd/api/mutants_test.go", "../../client/kvtest/mutants_test.go", "../backup/mutants_test.go",
		"../../test/checkers/conformance/mutants_test.go", "../node/mutants_test.go", "../router/routing/mutants_test.go",
		"../../partition/view/mutants_test.go", "../recovery/witness/mutants_test.go", "../../test/checkers/endurance/mutants_test.go",
		"../cli/mutants_test.go", "../expiry/index/sweep/mutants_test.go", "../core/mutants_test.go", "../lifecycle/mutants_test.go",
		"../transport/route/mutants_test.go", "../resource/overload/mutants_test.go", "../../partition/mutants_story_test.go",
		"../../client/mutants_test.go",
	} {
		for _, m := range regexp.MustCompile(`invariant\.(\w+)[:,]\s`).FindAllStringSubmatch(read(t, tests), -1) {
			shown[m[1]] = true
		}
	}
	names := named(t)
	for _, n := range slices.Sorted(maps.Keys(names)) {
		if !cases[n] && !shown[n] && notPlanted[n] == "" {
			t.Errorf("%s names %s: no planted bug has that name, and nothing says why not", names[n], n)
		}
	}
	for n := range notPlanted {
		if cases[n] || names[n] == "" {
			t.Errorf("%s is planted, or no rule names it", n)
		}
	}
	places := planted(t)
	files, _ := filepath.Glob("../invariant/mutant*.go")
	for _, f := range files {
		for _, m := range constant.FindAllStringSubmatch(read(t, f), -1) {
			if !cases[m[1]] && !shown[m[1]] {
				t.Errorf("%s is not listed in Mutants or in any package's test", m[1])
			}
			if !places[m[1]] {
				t.Errorf("%s changes no code", m[1])
			}
		}
	}
}

// rules returns the IDs of the transaction rules, each marked as not yet covered.
func rules(t *testing.T) map[string]bool {
	t.Helper()
	all := map[string]bool{}
	for line := range strings.Lines(read(t, "../../docs/design/transactions.md")) {
		if m := ruleBegins.FindStringSubmatch(line); m != nil {
			if _, twice := all[m[1]]; twice {
				t.Errorf("the number %s is given twice", m[1])
			}
			all[m[1]] = false
		}
	}
	for letter, least := range map[string]int{"A": 7, "H": 9, "P": 12} {
		for n := 1; n <= least; n++ {
			if _, ok := all[letter+strconv.Itoa(n)]; !ok {
				t.Fatalf("%s%d is not found among %d rules: they are written another way", letter, n, len(all))
			}
		}
	}
	return all
}

// shown marks the rules in a line such as "Shows A1, B2." as covered.
func shown(t *testing.T, where, list string, all map[string]bool) {
	t.Helper()
	ids, ends := strings.CutSuffix(strings.TrimPrefix(list, " "), ".")
	for _, id := range strings.Split(ids, ", ") {
		if _, ok := all[id]; !ok || !ends || !ruleID.MatchString(id) {
			t.Errorf("%s shows %q: the line names rules, as in \"Shows A1, C5b.\"", where, list)
			continue
		}
		all[id] = true
	}
}

// inTests marks the rules that the test comments in a file list as covered.
func inTests(t *testing.T, path string, all map[string]bool) {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range f.Decls {
		fn, ok := d.(*ast.FuncDecl)
		if !ok || fn.Recv != nil || !strings.HasPrefix(fn.Name.Name, "Test") && !strings.HasPrefix(fn.Name.Name, "Fuzz") {
			continue
		}
		for _, m := range testShows.FindAllStringSubmatch(fn.Doc.Text(), -1) {
			shown(t, path+": "+fn.Name.Name, m[1], all)
		}
	}
}

// TestRulesHaveStories checks that each transaction rule is covered by a data-driven story of
// package partition or by a test. A story declares this with a line such as "# Shows A1, C5b.", and
// a test with the same line in its comment. A test in package partition verifies these claims with
// planted bugs.
func TestRulesHaveStories(t *testing.T) {
	all := rules(t)
	stories, err := filepath.Glob("../../partition/testdata/*")
	if err != nil || len(stories) == 0 {
		t.Fatalf("no stories found: %v", err)
	}
	for _, f := range stories {
		if info, err := os.Stat(f); err != nil || info.IsDir() {
			continue // a fuzz corpus
		}
		for _, m := range storyShows.FindAllStringSubmatch(read(t, f), -1) {
			shown(t, f, m[1], all)
		}
	}
	err = filepath.WalkDir("../..", func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() && strings.HasSuffix(path, "_test.go") {
			inTests(t, path, all)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if !all[id] {
			t.Errorf("no story and no test shows %s", id)
		}
	}
}
