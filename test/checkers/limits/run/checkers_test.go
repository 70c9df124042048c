package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/checkers/limits"
)

func TestNeededLimitsExist(t *testing.T) {
	table, err := limits.Load()
	if err != nil {
		t.Fatal(err)
	}
	chosen := map[string]bool{}
	for seed := range uint64(100) {
		for _, word := range table.Choose(seed, 1) {
			name, _, _ := strings.Cut(word, "=")
			chosen[name] = true
		}
	}
	for _, n := range needed {
		if !chosen[n.limit] {
			t.Errorf("the scenarios %q need %s, but no seed shrinks a limit of that name", n.scenarios, n.limit)
		}
	}
}

// TestPrintedCommandRuns checks that the command that repeats a finding survives a shell, whatever the
// path of the clone.
func TestPrintedCommandRuns(t *testing.T) {
	const path = "/Ann's clone/$HOME/*"
	j := job{dir: ".", env: []string{"BINARIES=" + path}, program: "printenv", args: []string{"BINARIES"}}
	out, err := exec.Command("sh", "-c", j.String()).CombinedOutput()
	if err != nil || string(out) != path+"\n" {
		t.Errorf("%s printed %q: %v", j, out, err)
	}
}
