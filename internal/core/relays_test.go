package core

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestOnlyRelayIsNeeded shows rule L133.
func TestOnlyRelayIsNeeded(t *testing.T) {
	f := zoned(t, 3, kv.VersionNewest, zones("abcd")...)
	f.run(20 * time.Second)
	want := func(fatal string, failures int, limitedBy string) {
		t.Helper()
		s := f.m.status()
		named := slices.ContainsFunc(s.Advice, func(a string) bool { return strings.HasPrefix(a, "node 3 is the only relay") })
		if _, x := s.Survival(); strings.Join(x, ", ") != fatal || named != (fatal != "") {
			t.Errorf("the cluster needs %q, want %q; the advice is %q", x, fatal, s.Advice)
		}
		f.wantTolerance(DefaultKeyspace, 3, failures, limitedBy)
	}
	f.m.ReportProblems(1, &ProblemReport{Detours: []kv.PeerStatus{{Node: 2, Reached: true, Via: 3}}})
	want("", 1, "") // node 4 could relay too
	f.m.ReportProblems(4, &ProblemReport{Detours: []kv.PeerStatus{{Node: 2}}})
	want("node 3, zone=c", 0, "relays")
	f.m.ReportProblems(1, &ProblemReport{})
	want("", 1, "")
}
