package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/checkers/limits"
)

// regressions are the simulator's findings, each with the limits that it needed.
var regressions = []struct {
	about, scenario string
	seed            uint64
	values          string
}{
	{"a follower's scan misses locks behind ignored ones", "parallel-scans", 2, "partition/view.FollowLocksMax=1"},
	{"a revisioned range returns an empty page among deleted keys", "revised", 158434, "mvcc.ScanExaminedMax=1"},
	{"a simulated rebuild of locators takes a short page for the end", "expiring-found", 264916844, "mvcc.ScanExaminedMax=26"},
	{"the check of counters overlooks a later subtraction", "validations-slow", 1799052245, "mvcc.ScanExaminedMax=1 node.deferredBytesMax=1 node.closedEvery=50ms node.deferFrom=1"},
}

// TestFindingsStayFixed also checks that the table fits the code, and that its values take effect.
func TestFindingsStayFixed(t *testing.T) {
	t.Chdir("../../../..")
	*folder = t.TempDir()
	table, err := limits.Load()
	if err != nil {
		t.Fatal(err)
	}
	if err := build(table, nil); err != nil {
		t.Fatal(err)
	}
	for i, r := range regressions {
		j := simulation(r.scenario, r.seed)
		shrunk, err := j.run(strings.Fields(r.values), "")
		if err != nil {
			t.Errorf("%s: %v\n%s", r.about, err, shrunk)
		}
		if i > 0 {
			continue
		}
		if plain, err := j.run(nil, ""); err != nil || bytes.Equal(plain, shrunk) {
			t.Errorf("without %s, want another run that passes: %v\n%s", r.values, err, plain)
		}
	}
}
