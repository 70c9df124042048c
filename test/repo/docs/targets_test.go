package docs

import (
	"regexp"
	"strings"
	"testing"
)

var (
	makeTarget = regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):`)
	// notATest matches the targets that build or measure something, or compare two commits.
	notATest = regexp.MustCompile(`^(help|build|install|clean|demo|brokers|generate|cross|dist|chart-files|` +
		`manifests|release|packaging-programs|bench.*|same.*)$`)
	// invocation matches the targets that a script or a page passes to make.
	invocation = regexp.MustCompile(`\bmake((?: [a-z0-9-]+)+)`)
	// indirect matches the lists of targets that `make check` and `make nightly` run.
	indirect = regexp.MustCompile(`(?m)^(?:check:|NIGHTLY =)((?:[ \t]+[a-z0-9-]+| \\\n)+)`)
)

// TestEveryTestTargetRuns checks that no test is left out of both the three commands and the release
// steps of CONTRIBUTING.md.
func TestEveryTestTargetRuns(t *testing.T) {
	makefile := readFile(t, "Makefile")
	callers := readFile(t, ".ci/run") + readFile(t, ".ci/extra") + readFile(t, "CONTRIBUTING.md")
	runs := map[string]bool{"limits": true} // each of its checkers has a target that runs its seeds too
	for _, m := range append(invocation.FindAllStringSubmatch(callers, -1), indirect.FindAllStringSubmatch(makefile, -1)...) {
		for name := range strings.FieldsSeq(m[1]) {
			runs[name] = true
		}
	}
	targets := makeTarget.FindAllStringSubmatch(makefile, -1)
	if len(targets) == 0 {
		t.Error("the Makefile has no target in the form that this test expects")
	}
	for _, m := range targets {
		if !runs[m[1]] && !notATest.MatchString(m[1]) {
			t.Errorf("nothing runs `make %s`: add it to .ci, to NIGHTLY or to the release steps in CONTRIBUTING.md", m[1])
		}
	}
}
