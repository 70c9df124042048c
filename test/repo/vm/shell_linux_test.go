package vm

import (
	"fmt"
	"strings"
	"testing"
)

// machine is a place where scripts run: the guest, or the host of the control plane.
type machine interface {
	// try runs a script, and returns its output and whether it succeeded.
	try(t *testing.T, script string) (string, bool)
	// fail ends the test, and prints the machine's state.
	fail(t *testing.T, format string, args ...any)
}

// shell runs scripts that must succeed.
type shell struct {
	on           machine
	retrySeconds int // the pause between two attempts of until
}

func (s shell) run(t *testing.T, script string) string {
	t.Helper()
	out, ok := s.on.try(t, script)
	if !ok {
		s.on.fail(t, "%s failed:\n%s", script, out)
	}
	return out
}

// expect compares the output of a script with want, word by word.
func (s shell) expect(t *testing.T, script, want string) {
	t.Helper()
	got := strings.Join(strings.Fields(s.run(t, script)), " ")
	if got != want {
		s.on.fail(t, "%s printed %q, want %q", script, got, want)
	}
}

// until repeats a command until it succeeds.
func (s shell) until(t *testing.T, command string) {
	t.Helper()
	s.run(t, fmt.Sprintf("until %s; do sleep %d; done", command, s.retrySeconds))
}
