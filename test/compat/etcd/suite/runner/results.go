package main

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// The outcomes of a test, as go test prints them.
const (
	pass = "PASS"
	fail = "FAIL"
	skip = "SKIP"
)

// result is the outcome of one top-level test.
type result struct {
	name string
	// cases holds the outcomes of the innermost subtests, or of the test itself if it has none. It
	// also holds an enclosing test that failed although none of its subtests did.
	cases map[string]string
	took  time.Duration
}

var outcomeLine = regexp.MustCompile(`(?m)^\s*--- (PASS|FAIL|SKIP): (\S+) \(`)

// within reports whether a test is outer or one of its subtests.
func within(name, outer string) bool { return name == outer || strings.HasPrefix(name, outer+"/") }

// parse reads the output of go test -v. exit is the error with which the process ended.
func parse(name, output string, exit error) result {
	all := map[string]string{}
	for _, m := range outcomeLine.FindAllStringSubmatch(output, -1) {
		all[m[2]] = m[1]
	}
	if exit != nil || all[name] == "" {
		all[name] = fail
	}
	r := result{name: name, cases: maps.Clone(all)}
	for outer, outcome := range all {
		for inner := range all {
			if inner != outer && within(inner, outer) && (outcome != fail || all[inner] == fail) {
				delete(r.cases, outer)
			}
		}
	}
	return r
}

// readExceptions returns the tests that are known to fail on a store. Each line of the file has a
// store, a test or subtest, and the reason.
func readExceptions(path, store string) (names []string, _ error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		switch f := strings.Fields(line); {
		case len(f) == 0 || strings.HasPrefix(f[0], "#"):
		case len(f) < 3 || f[0] != "kvd" && f[0] != "etcd":
			return nil, fmt.Errorf("%s: %q is not kvd or etcd, a test, and a reason", path, line)
		case f[0] == store:
			names = append(names, f[1])
		}
	}
	return names, nil
}

// tally sums up the results. It is safe for concurrent use.
type tally struct {
	mu           sync.Mutex
	tests, cases map[string]int // by outcome
	surprises    []string
}

// add counts a result and prints it. Every case below an exception must fail, and no other.
func (t *tally) add(r result, known []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tests == nil {
		t.tests, t.cases = map[string]int{}, map[string]int{}
	}
	outcome, before := skip, len(t.surprises)
	for _, name := range slices.Sorted(maps.Keys(r.cases)) {
		c, listed := r.cases[name], slices.ContainsFunc(known, func(k string) bool { return within(name, k) })
		if t.cases[c]++; c == fail || outcome == skip {
			outcome = c
		}
		switch {
		case c == fail && !listed:
			t.surprises = append(t.surprises, name+" failed")
		case c != fail && listed:
			t.surprises = append(t.surprises, name+" no longer fails: remove it from the exceptions")
		}
	}
	t.tests[outcome]++
	remark := ""
	if outcome == fail && len(t.surprises) == before {
		remark = ", a listed exception"
	}
	fmt.Printf("%s %s (%v%s)\n", outcome, r.name, r.took.Round(time.Second), remark)
}

// checkNames reports the exceptions whose test does not exist.
func (t *tally) checkNames(known, tests []string) {
	for _, k := range known {
		if !slices.ContainsFunc(tests, func(test string) bool { return within(k, test) }) {
			t.surprises = append(t.surprises, k+" does not exist: remove it from the exceptions")
		}
	}
}

func (t *tally) report(store, logs string) error {
	fmt.Printf("\n%s: %d tests passed, %d failed, %d skipped; of their cases, %d passed, %d failed, %d skipped\n",
		store, t.tests[pass], t.tests[fail], t.tests[skip], t.cases[pass], t.cases[fail], t.cases[skip])
	if len(t.surprises) == 0 {
		return nil
	}
	slices.Sort(t.surprises)
	return fmt.Errorf("the results differ from the list of exceptions; the output of each test is in %s\n  %s", logs, strings.Join(t.surprises, "\n  "))
}
