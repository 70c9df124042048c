package cost

import (
	"flag"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

var cases = flag.String("cases", "", "measure only these cases, in the syntax of -run")

func TestCostGrowsWithTheRequest(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("it compiles kvd with counters")
	}
	run := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Env = append(cmd.Environ(), "GOCOVERDIR="+t.TempDir())
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", filepath.Base(name), err, out)
		}
		return strings.TrimSpace(string(out))
	}
	// The build has no tag "invariants", because users do not pay for those checks.
	meter := filepath.Join(t.TempDir(), "meter")
	run("go", "build", "-covermode=atomic", "-coverpkg=github.com/kvd-db/kvd/...", "-o", meter, "./meter")
	args := []string{"-test.run", "/" + *cases}
	if testing.Verbose() {
		args = append(args, "-test.v")
	}
	t.Log(run(meter, args...))
}
