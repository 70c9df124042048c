package core

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

func TestAverageWorkSurvivesMovesAndSplits(t *testing.T) {
	var w averageWork
	now, rate := kv.Instant(time.Hour), 0
	// report imitates a node, whose smoothed rate approaches the true one. It returns the extremes
	// of the average, in requests per second.
	report := func(from kv.NodeID, requests int) (low, high int64) {
		low = w.leader
		for range 100 {
			now, rate = now.Add(500*time.Millisecond), rate+(requests-rate)/4
			w.record(now, from, PartitionLoad{Requests: rate})
			low, high = min(low, w.leader), max(high, w.leader)
		}
		return low / requestWork, high / requestWork
	}
	report(1, 1000)
	rate = 0
	if low, _ := report(2, 1000); low < 970 {
		t.Errorf("after a leader move, 1000 requests counted as %d", low)
	}
	w.halve(now)
	if _, high := report(2, 500); high > 515 {
		t.Errorf("after a split, 500 requests counted as %d", high)
	}
	if x := w.current(now.Add(time.Minute)); x.leader != 0 {
		t.Errorf("an idle partition has the work %d", x.leader)
	}
}

// shedding starts to move the leader's replica of partition 2 for its load, and returns the target.
func shedding(t *testing.T) (*fakeCluster, kv.NodeID) {
	f := newest(t, 4, Options{LeaderMovesMax: -1, ReplicaMovesMax: -1})
	d, _ := f.m.state.partition(2)
	free := kv.NodeID(1 + 2 + 3 + 4)
	for _, r := range d.Replicas {
		free -= r.Node
	}
	f.m.lead.plans.startStep(&PlanTask{}, &placement.Operator{Kind: placement.ReplaceReplica, Cause: placement.ForLoad, Partition: 2, Old: f.parts[2].leader, Node: free})
	return f, free
}

func TestLeaderDoesNotFollowToADrainedNode(t *testing.T) {
	f, free := shedding(t)
	f.must(f.setDuty(free, kv.DutyDrained))
	f.until(20*time.Second, "the move", func() bool {
		o := f.m.lead.partitions.peek(2).operator
		if o != nil && o.moveTo == free {
			t.Fatal("the leader moves to a drained node")
		}
		return o == nil
	})
}

func TestLeaderFollowsItsReplica(t *testing.T) {
	f, free := shedding(t)
	f.until(20*time.Second, "the new replica leads", func() bool {
		return f.parts[2].leader == free && f.m.lead.partitions.peek(2).place.load(f.now).Rests
	})
}

func TestSpreadLeadersAreRelieved(t *testing.T) {
	b := newBusyCluster(t, Options{Spread: true})
	for id, p := range b.parts {
		if p.leader == 2 && id > kv.SystemPartition+1 {
			b.requests[id] = 90_000 / b.led()[2]
		}
	}
	b.live(time.Minute)
	moves := b.moves
	if b.live(10 * time.Minute); b.cpu(2) > cpuHigh || b.moves != moves {
		t.Errorf("node 2 has a utilization of %d, and %d leaders moved after the first minute", b.cpu(2), b.moves-moves)
	}
}

func TestMergesOfFiveReplicasArePacedUnderOverload(t *testing.T) {
	f := newest(t, 8, Options{MergeAfter: time.Minute})
	f.must(f.setReplicas("default", 5))
	f.swell(17)
	f.elect()
	most := 0
	f.until(5*time.Minute, "the merges", func() bool {
		for n := range f.nodes {
			f.m.LoadReport(n, &LoadReport{CPU: 1000})
		}
		copies := 0
		for _, o := range f.m.lead.operators.running {
			if f.m.lead.merges.of(o.partition) != nil {
				copies++
			}
		}
		most = max(most, copies)
		return len(f.defaultPartitions()) == 1
	})
	if most != 1 {
		t.Errorf("merges copied %d replicas at once, want 1", most)
	}
	f.wantTolerance("default", 5, 2, "")
}
