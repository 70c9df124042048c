package main

import (
	"errors"
	"slices"
	"testing"
)

func TestOnlyListedCasesMayFail(t *testing.T) {
	const mixed = "--- FAIL: TestA (1s)\n    --- PASS: TestA/x (0s)\n    --- FAIL: TestA/y (0s)\n"
	failed := errors.New("exit status 1")
	for name, c := range map[string]struct {
		output          string
		exit            error
		known, surprise []string
	}{
		"listed":          {output: mixed, exit: failed, known: []string{"TestA/y"}},
		"not listed":      {output: mixed, exit: failed, surprise: []string{"TestA/y failed"}},
		"too much listed": {output: mixed, exit: failed, known: []string{"TestA"}, surprise: []string{"TestA/x no longer fails: remove it from the exceptions"}},
		"a leak":          {output: "--- PASS: TestA (1s)\n    --- PASS: TestA/x (0s)\n", exit: failed, surprise: []string{"TestA failed"}},
		"no output":       {surprise: []string{"TestA failed"}},
	} {
		var sum tally
		if sum.add(parse("TestA", c.output, c.exit), c.known); !slices.Equal(sum.surprises, c.surprise) {
			t.Errorf("%s: %q, want %q", name, sum.surprises, c.surprise)
		}
	}
}
