package placement

import (
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestEvacuationUnderLoad checks rule Z13. Nodes 1 to 3 remain, and nodes 4 to 6 are leaving.
func TestEvacuationUnderLoad(t *testing.T) {
	type part struct {
		work  int64
		nodes [3]kv.NodeID // the first leads
	}
	type step struct {
		partition kv.PartitionID // the first is 2
		from, to  kv.NodeID
		leader    bool
	}
	on := func(work int64, nodes ...kv.NodeID) part { return part{work, [3]kv.NodeID(nodes)} }
	for _, c := range []struct {
		name  string
		cpu   int
		parts []part
		want  []step
	}{
		{"a leader goes at once if there is room", 50, []part{on(100, 4, 5, 1)}, []step{{2, 4, 1, true}}},
		{"otherwise its follower goes first", 1000, []part{on(100, 4, 5, 1)}, []step{{2, 5, 2, false}}},
		{"and so do idle partitions", 1000, []part{on(100, 4, 1, 2), on(0, 1, 2, 4)}, []step{{3, 4, 3, false}}},
		{"then the leader goes", 1000, []part{on(100, 4, 1, 2)}, []step{{2, 4, 1, true}}},
		{
			"the remaining nodes share their leaders", 1000,
			[]part{on(100, 1, 2, 3), on(100, 1, 2, 3), on(300, 4, 5, 6)},
			[]step{{2, 1, 2, true}, {4, 5, 1, false}},
		},
	} {
		v := &View{RepairsMax: 4, DrainMovesMax: 4, LoadMovesMax: 4}
		for id := kv.NodeID(1); id <= 6; id++ {
			n := Node{Candidate: Candidate{Node: id}, Liveness: kv.NodeLive, Leaving: id > 3, Draining: id > 3}
			n.Load.CPU, n.Load.Capacity = c.cpu, 1000
			n.Load.Overloaded, n.Load.Lasting = c.cpu > cpuBusy, c.cpu > cpuBusy
			v.Nodes = append(v.Nodes, n)
		}
		for i, x := range c.parts {
			d := &kv.Descriptor{Partition: kv.PartitionID(i + 2)}
			for _, n := range x.nodes {
				d.Replicas = append(d.Replicas, kv.Replica{ID: kv.ReplicaID(n), Node: n, Role: kv.RoleVoter})
			}
			v.Partitions = append(v.Partitions, Partition{Descriptor: d, Want: 3, Leader: x.nodes[0], Load: PartitionLoad{LeaderWork: x.work, ReplicaWork: x.work}})
		}
		v.Count()
		var got []step
		for _, o := range stepsFor(v) {
			got = append(got, step{o.Partition, o.Old, o.Node, o.Kind == MoveLeader})
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: planned %+v, want %+v", c.name, got, c.want)
		}
	}
}
