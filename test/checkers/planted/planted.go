// Package planted runs tests against planted bugs (see package invariant). A test that covers a
// rule must fail when the bug that breaks the rule is enabled. The package does nothing without the
// build tag "mutants", because such binaries contain no planted bugs.
package planted

import (
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
)

// Each runs each test with its bug enabled, and fails if the test passes.
func Each(t *testing.T, shows map[invariant.Mutant]func(testing.TB)) {
	t.Helper()
	defer invariant.Plant("")
	for m, test := range shows {
		t.Run(string(m), func(t *testing.T) {
			if found := failure(t, m, test); found == "" {
				t.Error("nothing fails")
			} else {
				t.Log(found)
			}
		})
	}
}

// failure runs a test with bug m enabled, and returns its failure message, or "" if it passes.
func failure(t *testing.T, m invariant.Mutant, test func(testing.TB)) (found string) {
	invariant.Plant(m)
	defer func() {
		if r := recover(); r != nil {
			found = fmt.Sprint(r)
		}
	}()
	test(failing{t})
	return ""
}

// failing is a testing.TB that panics on the first error instead of failing the enclosing test.
type failing struct{ testing.TB }

func (failing) Error(args ...any)                 { panic(fmt.Sprint(args...)) }
func (failing) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (failing) Fatal(args ...any)                 { panic(fmt.Sprint(args...)) }
func (failing) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
