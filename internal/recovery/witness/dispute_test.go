package witness

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// forkedCluster returns one statement per letter, for the nodes 1, 2 and so on. Node 1 has an intact
// directory (i), or a copy that has served alone (a) or with others (c). Any other node is a witness
// of the intact directory (w), has worked with the copy (l), or is new (n). A dot is a node that is down.
func forkedCluster(letters string, running bool) (all []*Statement, members []kv.NodeID) {
	var intact State
	intact.Begin(1, 1)
	intact.Serve()
	old := intact.Clone()
	old.Begin(2, 50)
	old.Serve()
	intact.Own.End, old.Own.End = 100, 70
	for i, letter := range letters {
		s := &Statement{Node: kv.NodeID(i + 1), Running: running, Alone: letter == 'a'}
		switch members = append(members, s.Node); letter {
		case '.':
			continue
		case 'i':
			s.State = intact
		case 'a', 'c':
			s.State = old
		case 'w':
			s.State.Remember(1, intact.Own)
		case 'l':
			s.State.Remember(1, old.Own)
		}
		all = append(all, s)
	}
	return all, members
}

func TestOnlyTheOutnumberedSideStops(t *testing.T) { onlyTheOutnumberedSideStops(t) }

func onlyTheOutnumberedSideStops(t testing.TB) {
	for _, c := range []struct{ nodes, starting, running string }{ // Proceed, Wait or Stop for each node
		{"iww", "PPP", "PPP"},
		{"aww", "SPP", "SPP"},
		{"aw", "SP", "SP"},
		{"aw.", "SP.", "SP."},
		{"awn", "SPP", "SPP"},
		{"cww", "SPP", "SPP"},
		{"cw.", "WP.", "WP."},
		{"cwn", "WPP", "WPP"},
		{"cwl", "PSP", "PSP"},
		{".wl", ".SS", ".PP"},
		{"clwww", "SSPPP", "SSPPP"},
		{".lwww", ".SPPP", ".SPPP"},
		{".lwn.", ".WWP.", ".PPP."},
		{"cllww", "PPPSS", "PPPSS"},
	} {
		for i, want := range []string{c.starting, c.running} {
			all, members := forkedCluster(c.nodes, i == 1)
			got := []byte(c.nodes)
			for j, self := range all {
				got[self.Node-1] = "PWS"[Weigh(self, append(all[:j:j], all[j+1:]...), members).Outcome]
			}
			if string(got) != want {
				t.Errorf("nodes %s, running %v: got %s, want %s", c.nodes, i == 1, got, want)
			}
		}
	}
}

func TestCopyCountsTheNodesThatJoinedLater(t *testing.T) {
	all, members := forkedCluster("clw", false)
	for _, id := range []kv.NodeID{4, 5} {
		all[2].State.Remember(id, History{Runs: []Run{{ID: 9, First: 1}}, End: 2})
	}
	if got := Weigh(all[0], all[1:], members).Outcome; got != Wait {
		t.Errorf("with two of five nodes, the outcome is %d", got)
	}
}

func TestServedBeyond(t *testing.T) {
	var intact State
	intact.Begin(1, 1)
	intact.Serve()
	old := intact.Clone()
	expect := func(what string, intactHasMore, copyHasMore bool) {
		t.Helper()
		if a, b := intact.Own.ServedBeyond(old.Own), old.Own.ServedBeyond(intact.Own); a != intactHasMore || b != copyHasMore {
			t.Errorf("%s: got %v and %v", what, a, b)
		}
	}
	intact.Own.End, old.Own.End = 50, 50
	expect("equal copies", false, false)
	old.Begin(2, 50)
	intact.Own.End, old.Own.End = 60, 70
	expect("a copy that has only run", true, false)
	old.Serve()
	expect("a copy that has served", true, true)
	old.GiveUp(3, nil)
	expect("a copy without replicas", true, false)
}
