package core

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// comparing is a cluster whose replicas respond to comparisons.
type comparing struct {
	*fakeCluster
	sums    map[kv.NodeID]uint64 // of the default keyspace's partition; all other checksums are 0
	reading bool                 // the replicas have not finished reading
	stopped []kv.NodeID
	started map[uint64]bool
}

func newComparing(t *testing.T, nodes int, every time.Duration, v kv.Version) *comparing {
	c := &comparing{fakeCluster: newFakeCluster(t, Options{CompareEvery: every}), started: map[uint64]bool{}}
	c.found(nodes, nodes, func(int) string { return "" })
	c.m.lead.env.propose(&raiseVersion{Version: v})
	c.run(5 * time.Second)
	return c
}

func (c *comparing) run(d time.Duration) {
	for end := c.now.Add(d); c.now < end; {
		c.step()
		cs := &c.m.lead.comparisons
		if len(cs.running) > 1 {
			c.t.Fatalf("%d comparisons run on the same nodes", len(cs.running))
		}
		for _, x := range cs.running {
			c.started[x.id] = true
			for _, r := range x.desc.Replicas {
				sum := &Checksum{Partition: x.desc.Partition, ID: x.id, Replica: r.ID, Index: 9, Generation: x.desc.Generation, Pending: c.reading}
				if sum.Partition != kv.SystemPartition {
					sum.Hash = c.sums[r.Node]
				}
				if c.nodes[r.Node].alive {
					c.m.Checksum(r.Node, sum)
				}
			}
		}
		for p := range c.m.state.compared.alarms {
			cs.enforce(p)
		}
		for _, o := range c.orders {
			if o.order.Stop != nil && !slices.Contains(c.stopped, o.to) {
				c.stopped = append(c.stopped, o.to)
			}
		}
	}
	slices.Sort(c.stopped)
}

func (c *comparing) restart() {
	c.m = loaded(c.t, c.opts, c.fakeCluster, c.keys)
	c.elect()
}

// TestComparisonWaitsForALoad shows rule Y1.
func TestComparisonWaitsForALoad(t *testing.T) {
	for _, lasts := range []time.Duration{3 * time.Minute, time.Hour} {
		c := newComparing(t, 3, 24*time.Hour, kv.VersionNewest)
		c.run(time.Minute)
		c.parts[2].bytes = PartitionBytesEverywhereDefault + 1
		c.until(10*time.Second, "a split", func() bool { return c.parts[3] != nil })
		compared := func() bool { return c.m.state.compared.agreedAt[3] != 0 }
		began := c.now
		for size := int64(1 << 20); !compared() && c.now < began.Add(lasts); size += size / 32 {
			c.parts[3].bytes = size
			c.run(5 * time.Second)
		}
		if took := time.Duration(c.now - began); compared() != (lasts > compareGrowingMax) || took < min(lasts, compareGrowingMax) {
			t.Errorf("in a load of %v, the comparison has run after %v: %v", lasts, took, compared())
		}
		if c.run(time.Minute); !compared() {
			t.Errorf("no comparison follows a load of %v", lasts)
		}
	}
}

func TestOnlyAMajorityOutvotes(t *testing.T) {
	for name, x := range map[string]struct {
		nodes         int
		sums          map[kv.NodeID]uint64
		down, stopped []kv.NodeID
	}{
		"one of three":          {3, map[kv.NodeID]uint64{1: 7}, nil, []kv.NodeID{1}},
		"two of five":           {5, map[kv.NodeID]uint64{1: 7, 4: 7}, nil, []kv.NodeID{1, 4}},
		"all differ":            {3, map[kv.NodeID]uint64{1: 7, 2: 8}, nil, nil},
		"one is down":           {3, map[kv.NodeID]uint64{1: 7}, []kv.NodeID{3}, nil},
		"most of the reachable": {5, map[kv.NodeID]uint64{1: 7}, []kv.NodeID{4, 5}, nil},
	} {
		c := newComparing(t, x.nodes, 0, kv.VersionFloor)
		c.sums = x.sums
		for _, n := range x.down {
			c.nodes[n].alive = false
		}
		c.run(30 * time.Second)
		c.restart()
		if alarms := c.problems(kv.ProblemDiverged); alarms != 1 || !slices.Equal(c.stopped, x.stopped) {
			t.Errorf("%s: %d alarms, and nodes %v were stopped; want 1 and %v", name, alarms, c.stopped, x.stopped)
		}
	}
}

// TestDifferingReplicasAreSuspended shows rule Y9.
func TestDifferingReplicasAreSuspended(t *testing.T) {
	c := newComparing(t, 3, 10*time.Second, kv.VersionSafeDefaults)
	want := func(unavailable int, refs ...ReplicaRef) {
		t.Helper()
		c.run(30 * time.Second)
		for n := range c.nodes {
			if got := c.retained[n].Suspended; !slices.Equal(got, refs) {
				t.Fatalf("node %d suspends %v, want %v", n, got, refs)
			}
		}
		if s := c.m.status(); s.Partitions.Unavailable != unavailable {
			t.Errorf("the status has %+v: %q", s.Partitions, s.Unhealthy)
		}
	}
	c.sums = map[kv.NodeID]uint64{1: 7, 2: 8}
	want(1, ReplicaRef{Partition: 2})
	c.sums = map[kv.NodeID]uint64{1: 7}
	outvoted, _ := c.parts[2].desc.ReplicaOn(1)
	want(0, ReplicaRef{2, outvoted.ID})
	c.sums = nil
	want(0)
}

func TestAlarmEndsOnlyWhenAllReplicasAgree(t *testing.T) {
	c := newComparing(t, 3, 10*time.Second, kv.VersionFloor)
	c.sums = map[kv.NodeID]uint64{3: 7}
	c.run(20 * time.Second)
	c.sums, c.nodes[3].alive = nil, false
	if c.run(30 * time.Second); c.problems(kv.ProblemDiverged) != 1 {
		t.Error("the alarm ended while the differing replica was down")
	}
	c.nodes[3].alive = true
	c.run(10 * time.Second)
	if s := c.m.ComparisonStats(); s.Alarms != 0 || s.Mismatches != 1 || s.Unverified != 0 {
		t.Errorf("after all replicas agreed: %+v", s)
	}
}

func TestOutvotedReplicaStaysWhileTheQuorumNeedsIt(t *testing.T) {
	c := newComparing(t, 3, 0, kv.VersionFloor)
	c.sums = map[kv.NodeID]uint64{3: 7}
	c.run(30 * time.Second)
	c.nodes[2].alive, c.reading = false, true // no later comparison replaces the verdict
	c.run(2 * c.m.opts.SuspectAfter)
	c.stopped, c.orders = nil, nil
	if c.run(5 * time.Second); len(c.stopped) > 0 {
		t.Errorf("nodes %v were told to stop while node 2 was down", c.stopped)
	}
	c.nodes[2].alive = true
	if c.run(5 * time.Second); !slices.Equal(c.stopped, []kv.NodeID{3}) {
		t.Errorf("nodes %v were told to stop after node 2 returned, want 3", c.stopped)
	}
}

func TestDisputeStaysPinnedWhileComparisonsAreOff(t *testing.T) {
	c := newComparing(t, 3, 0, kv.VersionFloor)
	c.sums = map[kv.NodeID]uint64{1: 7, 2: 8}
	c.run(30 * time.Second)
	c.opts.CompareEvery = -1
	c.restart()
	c.run(time.Minute)
	disputed := sortedKeys(c.m.state.compared.alarms)
	if len(disputed) != 1 || c.m.lead.comparisons.partitions.peek(disputed[0]).pinnedUntil <= c.now {
		t.Errorf("partitions %v have an alarm; want one, which does not move", disputed)
	}
}

func TestComparisonSchedule(t *testing.T) {
	want := func(c *comparing, n int, when string) {
		t.Helper()
		if len(c.started) != n {
			t.Errorf("%s: %d comparisons, want %d", when, len(c.started), n)
		}
	}
	off := newComparing(t, 3, -1, kv.VersionFloor)
	off.run(time.Minute)
	want(off, 0, "turned off")
	slow := &comparing{fakeCluster: newFakeCluster(t, Options{}), started: map[uint64]bool{}, reading: true}
	slow.found(3, 3, func(int) string { return "" })
	slow.run(time.Minute)
	want(slow, 1, "while the first partition is read")
	slow.reading = false
	slow.run(time.Minute)
	want(slow, 2, "after it has been read")

	c := newComparing(t, 3, 3*time.Minute, kv.VersionFloor)
	for range 5 {
		c.run(time.Minute)
		c.restart()
	}
	want(c, 4, "in two intervals with a restart every minute")
}

// dumpComparisons adds the system keys that the records stand for.
func dumpComparisons(r *comparisonRecords, keys map[string]string) {
	for p, at := range r.agreedAt {
		keys[idKey(prefixAgreed, p)] = string(appendNumber(nil, uint64(at)))
	}
	for p, a := range r.alarms {
		keys[idKey(prefixAlarm, p)] = string(appendAlarm([]byte{valueFormat}, a))
	}
	if r.marker != 0 {
		keys[keyMarker] = string(appendNumber(nil, r.marker))
	}
	if r.raised != 0 {
		keys[keyAlarms] = string(binary.AppendUvarint(appendNumber(nil, r.raised), uint64(r.raisedAt)))
	}
}
