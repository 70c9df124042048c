package core

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// even reports whether no operator is running, and all nodes hold and lead similar numbers of
// partitions.
func (f *fakeCluster) even() bool {
	var replicas, leaders []int
	for _, n := range f.m.status().Nodes {
		replicas, leaders = append(replicas, n.Replicas), append(leaders, n.Leaders)
	}
	return len(f.m.lead.operators.running) == 0 && slices.Max(replicas)-slices.Min(replicas) <= 2 && slices.Max(leaders)-slices.Min(leaders) <= 2
}

func (f *fakeCluster) detail() *kv.PartitionDetail {
	return f.must(f.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: DefaultKeyspace, Detail: true}})).Topology.Partitions[0].Detail
}

func TestThreeNodesBecomeFive(t *testing.T) {
	f := newest(t, 3, Options{})
	f.create("k", 63)
	f.joinNode(4)
	f.joinNode(5)
	steps := map[string]bool{}
	took := f.until(30*time.Second, "the nodes are even", func() bool {
		if len(f.m.CoreVoters()) == 5 {
			f.wantHealthy()
		}
		for _, o := range f.m.lead.operators.list().Operators {
			steps[o.Kind+": "+o.Step] = true
		}
		return f.even()
	})
	f.run(time.Minute)
	moves := len(strings.Fields(f.eventsOf("move-replica")))
	t.Logf("even after %v and %d moves", took, moves)
	if moves > 64*3*2/5 || !steps["move-replica: copying"] || f.eventsOf(eventGivenUp) != "" {
		t.Errorf("%d moves, with the steps %v; %s", moves, steps, f.eventsOf(eventGivenUp))
	}
}

// It makes no difference whether the administrator asks the core or the partition's leader.
func TestMovedReplicaRests(t *testing.T) {
	for _, viaCore := range []bool{true, false} {
		f := newFakeCluster(t, Options{Self: 1})
		f.found(4, 3, func(i int) string { return []string{"zone=c", "zone=a", "zone=b", "zone=c"}[i%4] })
		f.m.lead.env.propose(&raiseVersion{Version: kv.VersionNewest})
		f.run(20 * time.Second)
		p, free := f.parts[2], kv.NodeID(4)
		if _, has := p.desc.ReplicaOn(free); has {
			free = 3
		}
		if viaCore {
			f.must(f.admin(&kv.AdminRequest{ChangeReplicas: &kv.ChangeReplicas{Partition: 2, Add: free, Remove: 1}}))
		}
		for i := 0; !viaCore && i < 3; i++ {
			f.change(p.leader, &ReplicaChange{Partition: 2, Generation: p.desc.Generation, Add: free, Remove: 1})
			f.run(2 * time.Second)
		}
		back := func() bool { _, on := p.desc.ReplicaOn(1); return on }
		if took := f.until(2*time.Hour, "it is in three zones again", back); took < 59*time.Minute {
			t.Errorf("asked of the core %v: it was moved back after %v", viaCore, took)
		}
	}
}

func TestOnePartitionBecomesHundreds(t *testing.T) {
	f := newest(t, 3, Options{PartitionBytes: 1 << 20})
	f.parts[2].bytes = 512 << 20
	t.Log(f.until(time.Minute, "512 partitions", func() bool {
		if n := f.m.state.partitions.Len(); n < partitionsPerSplit && f.m.lead.splits.active() > 1 {
			t.Fatalf("%d of %d partitions are cut at once", f.m.lead.splits.active(), n)
		}
		return len(f.parts) == 513
	}))
	f.run(time.Second)
	f.elect()
	f.run(5 * time.Second)
	f.wantHealthy()
	checkCovered(t, f.m.state)
	if len(f.parts) != 513 || f.detail().Reason == "" {
		t.Errorf("%d partitions, the first: %+v", len(f.parts), f.detail())
	}
}

// TestSmallClustersSplitLater shows rule X20.
func TestSmallClustersSplitLater(t *testing.T) {
	cramped := kv.DiskSpace{Free: 6 << 30, Total: 10 << 30}
	for name, x := range map[string]struct {
		nodes int
		opts  Options
		disk  kv.DiskSpace
		want  int
	}{
		"three nodes":       {nodes: 3, want: 1},
		"one node":          {nodes: 1, want: 1},
		"two nodes":         {nodes: 2, want: 1},
		"four nodes":        {nodes: 4, want: 8},
		"an explicit limit": {nodes: 3, opts: Options{PartitionBytes: PartitionBytesDefault}, want: 8},
		"a small disk":      {nodes: 3, disk: cramped, want: 2},
	} {
		f := newest(t, x.nodes, x.opts)
		f.parts[2].bytes = PartitionBytesEverywhereDefault
		for range 120 {
			f.m.LoadReport(1, &LoadReport{Disk: x.disk})
			f.run(500 * time.Millisecond)
		}
		if got := len(f.defaultPartitions()); got != x.want {
			t.Errorf("%s: %d partitions, want %d", name, got, x.want)
		}
	}
}

func TestStaleSizeSplitsNothing(t *testing.T) {
	f := newest(t, 3, Options{PartitionBytes: 1000})
	f.parts[2].bytes = 1500
	f.until(5*time.Second, "a split", func() bool { return f.parts[3] != nil })
	f.parts[2].bytes, f.parts[3].bytes = 1500, 1500
	if f.run(8 * time.Second); len(f.parts) != 3 || f.m.lead.partitions.peek(3).size.bytes != 750 {
		t.Errorf("%d partitions, the new one of %d bytes", len(f.parts), f.m.lead.partitions.peek(3).size.bytes)
	}
}

// heat advances time while partition 2 receives many requests.
func (f *fakeCluster) heat(seconds, cpu int) {
	for range 2 * seconds {
		f.m.LoadReport(f.parts[2].leader, &LoadReport{CPU: cpu, Partitions: []PartitionLoad{{Partition: 2, Requests: 5000, Written: 9000}}})
		f.run(500 * time.Millisecond)
	}
}

func TestSkewIsNamedAndLapses(t *testing.T) {
	for _, cpu := range []int{200, 900} {
		f := newest(t, 3, Options{})
		f.parts[2].skew = kv.SkewHotKey
		f.heat(100, cpu)
		asked := strings.Count(strings.Join(f.trace, "\n"), "load=true")
		if d := f.detail(); d.Skew != kv.SkewHotKey || d.Requests != 5000 || d.Written != 9000 || f.eventsOf("s") != "skew" || asked > 5 {
			t.Errorf("cpu %d: %+v, events %q, asked %d times", cpu, d, f.eventsOf("s"), asked)
		}
		f.wantHealthy()
		if f.run(time.Minute); f.detail().Skew != kv.SkewNone || f.detail().Requests != 0 {
			t.Errorf("cpu %d, when it is over: %+v", cpu, f.detail())
		}
		f.parts[2].skew = kv.SkewNone
		if f.heat(20, cpu); (len(f.parts) == 3) != (cpu > cpuHigh) {
			t.Errorf("cpu %d without a skew: %d partitions", cpu, len(f.parts))
		}
	}
}

func TestSequentialInsertsAreSplitBySize(t *testing.T) {
	f := newest(t, 3, Options{PartitionBytes: PartitionBytesDefault})
	f.parts[2].skew = kv.SkewSequential
	f.heat(15, 900)
	f.parts[2].bytes = PartitionBytesDefault + 1
	if f.heat(3, 900); f.eventsOf("s") != "skew split" {
		t.Errorf("the events are %q, want a skew and then a split", f.eventsOf("s"))
	}
}

// The backoff doubles with each failure, and a repair does not wait for the backoff of a split.
func TestPausesDouble(t *testing.T) {
	f := newest(t, 4, Options{LeaderMovesMax: -1, ReplicaMovesMax: -1, DeadAfter: 5 * time.Second})
	f.run(10 * time.Second) // until all four nodes are steady
	p := f.parts[2]
	p.bytes, f.lossy = PartitionBytesDefault+1, 1
	for _, want := range []time.Duration{0, 10 * time.Second, 20 * time.Second, 40 * time.Second} {
		f.trace = nil
		if took := f.until(want+2*time.Second, "a split", func() bool { return f.said("split p2") }); took < want {
			t.Errorf("a pause of %v, want %v", took, want)
		}
		f.m.OrderDone(p.leader, OrderDone{Partition: 2, Err: "a lock stays"})
	}
	f.lossy, f.nodes[p.leader%3+1].alive = 0, false
	f.until(10*time.Second, "the repair", func() bool { return p.desc.Generation > 2 })
}

func TestNearlyFullDisk(t *testing.T) {
	f := newest(t, 4, Options{})
	disk := kv.DiskSpace{Free: 1 << 30, Total: 100 << 30}
	f.m.LoadReport(3, &LoadReport{Disk: disk})
	f.run(20 * time.Second)
	if _, on := f.parts[2].desc.ReplicaOn(3); on || f.nodeReport(3).Disk != disk || !strings.Contains(statusString(f.m.status()), "nearly full") {
		t.Errorf("want node 3 nearly full and without a replica of %s\n%s", descriptorString(f.parts[2].desc), statusString(f.m.status()))
	}
}

// A plan works on a snapshot, and its steps are checked against the changes since that snapshot.
func TestPlanIsOvertaken(t *testing.T) {
	for name, meanwhile := range map[string]func(*fakeCluster){
		"nothing":          func(*fakeCluster) {},
		"another term":     (*fakeCluster).elect,
		"another leader":   func(f *fakeCluster) { f.parts[2].leader, f.parts[2].term = f.parts[2].leader%2+1, 9 },
		"the node is back": func(f *fakeCluster) { f.nodes[3].alive = true },
		"target leaves":    func(f *fakeCluster) { f.setDuty(4, kv.DutyDrained) },
		"target rests":     func(f *fakeCluster) { f.nodes[4].resting = true },
		"a split":          func(f *fakeCluster) { f.split(DefaultKeyspace, "m") },
		"dropped":          func(f *fakeCluster) { f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: DefaultKeyspace}}) },
	} {
		f := newest(t, 4, Options{DeadAfter: 5 * time.Second})
		f.m.lead.plans.task, f.nodes[3].alive = &PlanTask{}, false // no plan while the node dies
		f.run(7 * time.Second)
		f.m.lead.plans.task = nil
		task, done := f.m.TakePlan(), make(chan bool)
		before := task.wholeView()
		go func() {
			task.Run()
			close(done)
		}()
		meanwhile(f)
		f.run(2 * time.Second)
		<-done
		if !reflect.DeepEqual(before, task.wholeView()) {
			t.Errorf("%s: the plan's view has changed", name)
		}
		if f.m.Planned(task); f.said("change p2") != (name == "nothing") {
			t.Errorf("after the change %q, want the step to start only if nothing has changed: %q", name, f.trace)
		}
	}
}

func TestNoLeaderMovesToASilentNode(t *testing.T) {
	f := newest(t, 3, Options{})
	f.create("k", 30)
	f.nodes[3].alive = false
	f.run(reportsMissed)
	f.trace = nil
	if f.run(5 * time.Second); f.said("to 3: node") {
		t.Errorf("a leader was moved to the unresponsive node: %q", f.trace)
	}
}

// TestReplacementSplitsNothing shows rule X20 for a new node that joins before the failed one is dead.
func TestReplacementSplitsNothing(t *testing.T) {
	f := newest(t, 3, Options{DeadAfter: time.Minute})
	f.parts[2].bytes = PartitionBytesEverywhereDefault
	f.nodes[3].alive = false
	f.run(10 * time.Second)
	f.joinNode(4)
	f.run(2 * time.Minute)
	if all := f.defaultPartitions(); len(all) != 1 {
		t.Errorf("three working nodes have %d partitions", len(all))
	}
}
