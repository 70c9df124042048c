package lifecycle

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// linkedNode is a running node of which only the links are known.
type linkedNode struct {
	Node
	links []Link
}

func (n linkedNode) Links() []Link { return n.links }

// boundedTask is a task that is stopped at a given time.
type boundedTask struct {
	*villager
	end time.Duration
}

func (t boundedTask) Stopped() bool { return t.Now() >= t.end }

// TestLoneCopyIsCalled starts a copy of node 1, from the time when it was alone, after its removal.
func TestLoneCopyIsCalled(t *testing.T) {
	first := kv.NodeInfo{ID: 1, Address: "a:1", Nonce: 101, Core: true}
	second := kv.NodeInfo{ID: 2, Address: "b:1", Nonce: 102, Core: true}
	third := kv.NodeInfo{ID: 3, Address: "c:1", Nonce: 103, Core: true}
	removed := kv.NodeInfo{ID: 1, Address: "a:1", Nonce: 101, Replaced: true}
	successor := kv.NodeInfo{ID: 4, Address: "a:1", Nonce: 104}
	for name, c := range map[string]struct {
		join     string
		registry []kv.NodeInfo
		founders []kv.NodeInfo
		called   bool
	}{
		"listed as removed":       {"c:1", []kv.NodeInfo{removed, second, third}, nil, true},
		"forgotten":               {"a:1", []kv.NodeInfo{second, third}, nil, true},
		"at a reused address":     {"a:1", []kv.NodeInfo{second, third, successor}, nil, true},
		"one of several founders": {"a:1", []kv.NodeInfo{removed, second, third}, []kv.NodeInfo{first, second, third}, false},
	} {
		v := newVillage(t)
		a := v.start(&Store{Cluster: 7, Node: 1, Nonce: 101, Support: time.Second, Peers: []kv.NodeInfo{first}}, "a:1")
		b := v.start(&Store{Cluster: 7, Node: 2, Nonce: 102, Support: time.Second, Peers: c.registry, Founders: c.founders}, "b:1", c.join)
		b.Node = linkedNode{links: []Link{{Node: 3, Address: "c:1", Up: true}}}
		b.callLoneCopies(boundedTask{b, time.Second})
		if got := slices.Contains(a.surveyAddresses(), "b:1"); got != c.called {
			t.Errorf("%s: the copy asks node 2: %v, want %v", name, got, c.called)
		}
	}
}
