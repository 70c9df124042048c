package core

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func (f *fakeCluster) problems(sort string) int {
	all := f.m.status().Problems
	if i := slices.IndexFunc(all, func(p kv.ProblemCount) bool { return p.Sort == sort }); i >= 0 {
		return all[i].Count
	}
	return 0
}

// A notice becomes one event, although the node repeats it, and although a leader loses it.
func TestNoticesAreLoggedOnce(t *testing.T) {
	f := newest(t, 3, Options{})
	findings := &ProblemReport{Notices: []Notice{{NoticeRestarted, "node 2 has restarted"}}}
	f.m.ReportProblems(2, findings)
	for range 2 {
		f.elect()
		f.m.ReportProblems(2, findings)
		f.m.ReportProblems(2, findings)
		f.run(time.Second)
	}
	if got := f.eventsOf("node-"); got != NoticeRestarted {
		t.Errorf("the node events are %q, want a single restart", got)
	}
}

func TestProblemsOfASilentNodeAreDropped(t *testing.T) {
	f := newest(t, 3, Options{})
	f.m.ReportProblems(2, &ProblemReport{Problems: []kv.Problem{{Sort: kv.ProblemFeeds, Text: "stalled"}}})
	live := f.problems(kv.ProblemFeeds)
	f.nodes[2].alive = false
	f.run(5 * time.Second)
	if silent := f.problems(kv.ProblemFeeds); live != 1 || silent != 0 {
		t.Errorf("%d problems while the node is live, %d while it is silent", live, silent)
	}
}

// History is judged per keyspace and from measured sizes, because a bulk load counts as stored
// before it counts as live.
func TestHistoryIsWeighedAgainstLiveData(t *testing.T) {
	const MiB = 1 << 20
	f := newest(t, 3, Options{})
	f.create("k", 2)
	for _, c := range []struct {
		a, b size
		want int
	}{
		{a: size{stored: 900 * MiB}},
		{a: size{bytes: 1, history: 200 * MiB}},
		{a: size{bytes: 1, history: 200 * MiB}, b: size{bytes: 30 * MiB, history: 200 * MiB}, want: 1},
		{a: size{bytes: 1, history: 400 * MiB}, b: size{bytes: 50 * MiB}},
	} {
		f.m.lead.partitions.edit(3).size, f.m.lead.partitions.edit(4).size = c.a, c.b
		if got := f.problems(kv.ProblemHistory); got != c.want {
			t.Errorf("partitions of %+v and %+v: %d problems", c.a, c.b, got)
		}
	}
}

func TestAdviceIsBoundedAndNoProblem(t *testing.T) {
	var s kv.Status
	problems := &problemList{status: &s}
	for n := range 2 * unhealthyNamesMax {
		problems.addf(kv.SortAdvice, "node %d: its certificate expires soon", n)
	}
	problems.end()
	if len(s.Advice) != unhealthyNamesMax || len(s.Unhealthy) > 0 || len(s.Problems) > 0 {
		t.Errorf("%d lines of advice, with the problems %v and %q", len(s.Advice), s.Problems, s.Unhealthy)
	}
}
