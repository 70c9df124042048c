package client_test

import (
	"slices"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Shows D13.
func TestTimestampRouting(t *testing.T) {
	const core, leader = 1, 5
	bypassed := []kv.NodeID{leader, core, core, core}
	for name, c := range map[string]struct {
		nodes  int
		faults map[kv.NodeID]fault
		want   []kv.NodeID // receive the timestamp requests of three snapshots
	}{
		"a small cluster":       {15, nil, []kv.NodeID{core, core, core}},
		"a large cluster":       {16, nil, []kv.NodeID{leader, leader, leader}},
		"no response":           {16, map[kv.NodeID]fault{leader: silent}, bypassed},
		"a broken connection":   {16, map[kv.NodeID]fault{leader: loseBoth}, bypassed},
		"a node of 0.3.0":       {16, map[kv.NodeID]fault{leader: notLeader}, bypassed},
		"an unavailable oracle": {16, map[kv.NodeID]fault{leader: unavailable, core: unavailable}, []kv.NodeID{leader, core, leader, leader}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.nodes)
			writer := w.open(t).In("two")
			if err := writer.Admin().CreateKeyspace(t.Context(), "two", client.ByRange([]byte("m"))); err != nil {
				t.Fatal(err)
			}
			var asked []kv.NodeID
			w.do(func() {
				w.deaf = true
				w.parts[len(w.parts)-2].leader = leader
				w.fault = func(n *node, q *kv.Request) fault {
					if !q.IsTimestampRequest() {
						return none
					}
					asked = append(asked, n.id)
					return c.faults[n.id]
				}
			})
			put(t, writer, "a", "first")
			seesFixedState(t, w.open(t).In("two"), writer, func() {})
			w.do(func() {
				if !slices.Equal(asked, c.want) {
					t.Errorf("timestamps were requested from the nodes %v, want %v", asked, c.want)
				}
			})
		})
	}
}
