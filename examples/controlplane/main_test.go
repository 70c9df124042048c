package main

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// runMain makes the test binary act as the example, which also starts itself as each broker.
const runMain = "CONTROLPLANE_RUN_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(runMain) != "" {
		main()
		return
	}
	m.Run()
}

func TestRepairs(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-once", "-kvd", cluster.Build(t).KVD)
	cmd.Env = append(cluster.Environment(), runMain+"=1", "TMPDIR="+t.TempDir())
	out, err := cmd.CombinedOutput()
	story := regexp.MustCompile(`(?s)is the controller, with fencing token.*4 brokers serve all 12 partitions` +
		`.*== A broker is killed.*kill -9.*3 brokers serve all 12 partitions` +
		`.*== The controller is killed.*kill -9.*2 brokers serve all 12 partitions` +
		`.*kill -9 \d+ \(kvd-\d\).*4 brokers serve all 12 partitions`)
	if err != nil || !story.Match(out) {
		t.Fatalf("%v:\n%s", err, out)
	}
}
