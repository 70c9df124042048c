package testenv

import (
	"os"
	"testing"
)

// skipLongVariable is set by `make test` and `make quick`. Its name does not start with KVD_,
// because kvd refuses such a variable unless it is a setting.
const skipLongVariable = "SKIP_LONG_TESTS"

// Long marks a test that takes many seconds, which `make test` leaves to `make test-long`. It must
// be the first statement of the test, because the Makefile finds the test's name in the line above.
//
// Long is independent of -short, so that the race detector still runs a long test in its short
// form.
func Long(t *testing.T) {
	t.Helper()
	if os.Getenv(skipLongVariable) != "" {
		t.Skip("make test-long runs it")
	}
}

// LongPackage is Long for all tests of a package. TestMain calls it with m.Run.
//
// Most of these tests wait, so more packages run at once than there are CPUs. A package that fills
// disks or memory is exempt, if the line of the call ends in a comment that starts with "heavy".
func LongPackage(run func() int) {
	if os.Getenv(skipLongVariable) == "" {
		os.Exit(run())
	}
}
