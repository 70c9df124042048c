package linkmap

import (
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// reports returns the reports of n nodes whose links all work, except the given ones.
func reports(n kv.NodeID, broken ...Link) Map {
	m := Map{}
	for from := kv.NodeID(1); from <= n; from++ {
		for to := kv.NodeID(1); to <= n; to++ {
			p := kv.PeerStatus{Node: to, Reached: true}
			if i := slices.IndexFunc(broken, func(l Link) bool { return l.From == from && l.To == to }); i >= 0 {
				p.Via, p.Reached = broken[i].Via, broken[i].Via != 0
			}
			if from != to {
				m[from] = append(m[from], p)
			}
		}
	}
	return m
}

func without(m Map, silent kv.NodeID) Map {
	delete(m, silent)
	return m
}

func TestDescribe(t *testing.T) {
	for name, c := range map[string]struct {
		m    Map
		want []string // the beginning of each sentence
	}{
		"no fault":    {reports(3), nil},
		"a dead node": {without(reports(3, Link{1, 3, 0}, Link{2, 3, 0}), 3), nil},
		"a relay": {
			reports(3, Link{1, 2, 3}, Link{2, 1, 3}),
			[]string{"the link between node 1 and node 2 is broken, so node 3 relays the traffic: requests still succeed"},
		},
		"only another node reaches the far end": {
			without(reports(3, Link{1, 3, 0}), 3),
			[]string{"the link from node 1 to node 3 is broken, and no node relays"},
		},
		"an isolated node": {
			reports(3, Link{1, 2, 0}, Link{2, 1, 0}, Link{2, 3, 0}, Link{3, 2, 0}),
			[]string{"the links between node 2 and nodes 1, 3 are broken, and no node relays"},
		},
		"a node that accepts no connections, and a relay": {
			reports(4, Link{1, 2, 3}, Link{2, 4, 0}, Link{3, 4, 0}, Link{1, 4, 0}),
			[]string{"the links from nodes 1, 2, 3 to node 4 are broken, and no", "the link from node 1 to node 2 is broken, so node 3"},
		},
	} {
		if got := Describe(c.m.Broken()); !slices.EqualFunc(got, c.want, strings.HasPrefix) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A node reports at most 16 problems of 512 bytes each.
func TestManyLinksAreSummarized(t *testing.T) {
	var links []Link
	for to := kv.NodeID(100); to < 300; to++ {
		links = append(links, Link{From: 1, To: to, Via: 2 + to%10})
	}
	got := Describe(links)
	if len(got) != sentencesMax+1 || !strings.Contains(got[0], "and 12 more") || !strings.Contains(got[sentencesMax], "links: 80;") || len(got[0]) > 512 {
		t.Errorf("got %q", got)
	}
}

func TestUnreported(t *testing.T) {
	links := []Link{{1, 2, 3}, {2, 1, 3}, {1, 4, 0}}
	s := &kv.Status{Nodes: []kv.NodeReport{{Info: kv.NodeInfo{ID: 1}, Liveness: kv.NodeLive}, {Info: kv.NodeInfo{ID: 2}, Liveness: kv.NodeSuspected}}}
	if got := Unreported(links, s); !slices.Equal(got, links[1:]) {
		t.Errorf("with a leader: %v", got)
	}
	s.Stale = true
	if got := Unreported(links, s); !slices.Equal(got, links) {
		t.Errorf("without a leader: %v", got)
	}
}
