package cli

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestReadAtUnverifiedTimeFails(t *testing.T) {
	t.Chdir(t.TempDir())
	a := newAppAlone(t, "")
	a.awaitVerifiedTime(t)
	a.node.onAdmin.Store(new(func(r *kv.AdminResponse) {
		if r.Topology != nil && r.Topology.Time != nil {
			topology, clock := *r.Topology, *r.Topology.Time
			clock.Verified = false
			topology.Time = &clock
			r.Topology = &topology
		}
	}))
	version := strings.TrimSpace(a.must(t, "put", "k", "v", "-o", "raw"))
	lines := []string{"get k --stale-by 1s", "scan --max-stale 1s"}
	for _, command := range []string{
		"get k --at", "get k l --at", "scan --at", "count --at", "list --at", "export --at", "history k --at", "history k --before",
		"watch --from", "begin ro at", "backup saved --at",
	} {
		lines = append(lines, command+" 2026-11-24T06:00:00Z", command+" -1s")
	}
	for _, line := range lines {
		if got, code := a.runScript(line); code != exitUnavailable || !strings.HasPrefix(got, "line 1: cluster time is not verified") {
			t.Errorf("%s: exit code %d: %s", line, code, got)
		}
	}
	a.must(t, "get", "k", "--at", version)
}
