package main

import (
	"os/exec"
	"testing"
)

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
