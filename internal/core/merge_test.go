package core

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// freeze has all sound replicas confirm a freeze.
func (f *fakeCluster) freeze(o *FreezeOrder) {
	if p := f.parts[o.Partition]; p != nil && !o.Thaw && p.desc.Generation == o.Generation {
		for _, r := range p.desc.Replicas {
			if f.sound(o.Partition, r) && !f.nodes[r.Node].unflushed {
				f.m.Frozen(r.Node, FreezeReport{Partition: o.Partition, Into: o.Into, Term: 9})
			}
		}
	}
}

func (f *fakeCluster) convert(id kv.NodeID, o *ConvertOrder) {
	if lower := f.parts[o.Lower]; lower != nil {
		f.parts[o.Merged.Partition] = &fakePart{desc: o.Merged, term: o.Term, bytes: lower.bytes + f.parts[o.Upper].bytes}
		delete(f.parts, o.Lower)
		delete(f.parts, o.Upper)
	}
	r, _ := o.Merged.ReplicaOn(id)
	f.make(id, f.nodes[id], ReplicaRef{o.Merged.Partition, r.ID})
}

func (f *fakeCluster) merge(key string) RequestID {
	return f.admin(&kv.AdminRequest{Split: &kv.Split{Keyspace: "default", MergeAt: []byte(key)}})
}

func (f *fakeCluster) defaultPartitions() []kv.PartitionInfo {
	return f.m.Topology("default").Partitions
}

// swell makes partition 2 split for its size until the keyspace has n partitions, and then empties
// them.
func (f *fakeCluster) swell(n int) {
	f.m.lead.env.opts.PartitionBytesEverywhere = 0
	f.parts[2].bytes = int64(n-len(f.defaultPartitions())+1) * PartitionBytesDefault
	f.until(5*time.Minute, "the splits", func() bool { return len(f.defaultPartitions()) == n })
	for _, p := range f.parts {
		p.bytes = 0
	}
}

// TestIdlePartitionsMerge checks that partitions which the balancer has scattered merge within one
// idle period, keep a voter in each zone, and stop at an explicit boundary.
func TestIdlePartitionsMerge(t *testing.T) {
	const idle = 2 * time.Minute
	for _, replicas := range []int{3, 5} {
		f := newFakeCluster(t, Options{Self: 1, MergeAfter: idle})
		f.found(2*replicas, replicas, func(i int) string { return fmt.Sprint("zone=", i%replicas) })
		f.m.lead.env.propose(&raiseVersion{Version: kv.VersionNewest})
		f.run(5 * time.Second)
		f.reply(f.split("default", "m"))
		f.swell(17)
		f.m = loaded(t, f.opts, f, f.keys)
		f.elect()
		if f.run(idle - time.Second); len(f.defaultPartitions()) != 17 {
			t.Fatal("partitions have merged before they were idle")
		}
		f.until(idle, "the merges", func() bool {
			checkCovered(t, f.m.state)
			for _, p := range f.defaultPartitions() {
				zones := map[int]bool{}
				for _, r := range p.Descriptor.Replicas {
					zones[int(r.Node)%replicas] = true
				}
				if len(zones) != replicas {
					t.Fatalf("%s has left a zone", descriptorString(p.Descriptor))
				}
			}
			return len(f.defaultPartitions()) == 2
		})
		if !slices.ContainsFunc(f.m.state.events, func(e kv.Event) bool { return strings.Contains(e.Text, "about to merge") }) {
			t.Error("no replica had to move")
		}
		if f.run(time.Minute); len(f.defaultPartitions()) != 2 || len(f.m.state.merges)+len(f.m.state.automatic) != 0 {
			t.Fatalf("%d partitions, and the records %v and %v", len(f.defaultPartitions()), f.m.state.merges, f.m.state.automatic)
		}
		if r := f.reply(f.merge("m")); r.err != nil || len(f.defaultPartitions()) != 1 {
			t.Errorf("a merge on request: %v", r.err)
		}
		f.wantHealthy()
	}
}

func TestPartitionsThatStayApart(t *testing.T) {
	for name, each := range map[string]func(*fakeCluster){
		"nothing": func(*fakeCluster) {},
		"off":     func(f *fakeCluster) { f.m.lead.env.opts.MergeAfter = -1 },
		"large":   func(f *fakeCluster) { f.parts[2].bytes = PartitionBytesDefault / mergeShare },
		"down":    func(f *fakeCluster) { f.nodes[3].alive = false },
		"slow":    func(f *fakeCluster) { f.nodes[3].slow = true },
		"busy": func(f *fakeCluster) {
			f.m.LoadReport(f.parts[2].leader, &LoadReport{Partitions: []PartitionLoad{{Partition: 2, Requests: idleRequests + 1}}})
		},
		"requested later": func(f *fakeCluster) { f.split("default", string(f.parts[2].desc.Span.End[kv.KeyspacePrefixBytes:])) },
	} {
		f := newest(t, 3, Options{MergeAfter: 5 * time.Second})
		f.swell(2)
		for i := 0; i < 20 && f.parts[2] != nil; i++ {
			each(f)
			f.run(time.Second)
		}
		if merged := f.parts[2] == nil; merged != (name == "nothing") {
			t.Errorf("with the obstacle %q, the partitions merged: %v", name, merged)
		}
	}
}

func TestOlderBoundariesAreExplicit(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1, MergeAfter: time.Second})
	f.found(3, 3, func(int) string { return "" })
	f.run(5 * time.Second)
	f.swell(2)
	clear(f.m.state.automatic) // as after a split before sinceMerges
	if f.run(30 * time.Second); len(f.defaultPartitions()) != 2 {
		t.Error("a boundary from before the upgrade was removed")
	}
}

func TestMergesRefused(t *testing.T) {
	f := newest(t, 3, Options{})
	f.reply(f.split("default", "m"))
	f.parts[2].bytes = PartitionBytesDefault
	f.run(15 * time.Second)
	f.wantError(f.merge("m"), kv.Limit, "split again")
	f.parts[2].bytes = 0
	f.run(time.Second)
	f.nodes[3].alive = false
	f.wantError(f.merge("m"), kv.Aborted, "nodes [3] were not ready")
	f.wantError(f.merge("m"), kv.Aborted, "node 3 is not responding")

	f.elect()
	f.m.Frozen(3, FreezeReport{Partition: 2, Into: 4})
	f.m.Frozen(3, FreezeReport{Partition: 2, Into: 5}) // a later leader may have begun this merge
	if len(f.orders) != 1 || *f.orders[0].order.Freeze != (FreezeOrder{Partition: 2, Into: 4, Thaw: true}) {
		t.Errorf("late reports of freezes caused the orders %+v", f.orders)
	}
}

// unconverted commits the merge of partitions 2 and 3 into partition 4, which node 3 does not
// convert.
func unconverted(t *testing.T) *fakeCluster {
	f := newest(t, 3, Options{})
	f.reply(f.split("default", "m"))
	f.merge("m")
	f.until(time.Minute, "the freezes", func() bool {
		x := f.m.lead.merges.of(2)
		return x != nil && x.phase == mergeDeciding
	})
	f.nodes[3].alive = false
	f.run(time.Second)
	return f
}

// dropsLower reports whether a node that reports partition 2 is ordered to drop it.
func (f *fakeCluster) dropsLower(n kv.NodeID) bool {
	r, _ := f.parts[4].desc.ReplicaOn(n)
	f.orders = nil
	f.m.Report(n, &Report{Held: []ReplicaRef{{2, r.ID}}})
	return slices.ContainsFunc(f.orders, func(o fakeOrder) bool { return o.order.Drop != nil })
}

func TestConvertedNodeReleasesItsOldLogs(t *testing.T) {
	f := unconverted(t)
	if converted, other := f.dropsLower(1), f.dropsLower(3); !converted || other {
		t.Errorf("the converted node drops its old replica: %v; the other node: %v", converted, other)
	}
}

func TestDamagedConversionKeepsItsDataAfterARestart(t *testing.T) {
	f := unconverted(t)
	r, _ := f.parts[4].desc.ReplicaOn(3)
	damaged := []ReplicaRef{{4, r.ID}}
	f.m.Report(3, &Report{Complete: true, Held: damaged, Damaged: damaged})
	f.m.Report(3, &Report{Complete: true}) // the restart has forgotten the damaged replica
	if f.run(time.Second); f.dropsLower(3) {
		t.Error("the node must drop the data that it has not converted")
	}
}

// freezing starts the merge of partitions 2 and 3 into partition 4, with slow disks on the given
// nodes. Node 3 has not confirmed its freezes, and does so only through confirmFreezes.
func freezing(t *testing.T, slow ...kv.NodeID) (*fakeCluster, RequestID) {
	f := newest(t, 3, Options{})
	f.reply(f.split("default", "m"))
	for _, n := range slow {
		f.nodes[n].slow = true
	}
	f.nodes[3].unflushed = true
	f.run(time.Second)
	id := f.merge("m")
	f.run(time.Second)
	return f, id
}

func (f *fakeCluster) confirmFreezes(n kv.NodeID) {
	for _, p := range []kv.PartitionID{2, 3} {
		f.m.Frozen(n, FreezeReport{Partition: p, Into: 4, Term: 9})
	}
}

// TestDamageDuringAFreeze checks that halves which each keep a majority do not become a partition
// with two damaged replicas.
func TestDamageDuringAFreeze(t *testing.T) {
	f, id := freezing(t)
	for n, p := range map[kv.NodeID]kv.PartitionID{1: 2, 2: 3} {
		r, _ := f.parts[p].desc.ReplicaOn(n)
		f.nodes[n].damaged[ReplicaRef{p, r.ID}] = true
		f.report(n)
	}
	f.confirmFreezes(3)
	f.commit()
	if n := len(f.defaultPartitions()); n != 2 {
		t.Fatalf("the keyspace has %d partitions", n)
	}
	f.wantError(id, kv.Aborted, "damaged")
}

// TestFreezeWaitsForSlowDisks checks that a requested merge waits longer if most disks are slow,
// but does not let a single slow disk block requests.
func TestFreezeWaitsForSlowDisks(t *testing.T) {
	for _, slow := range [][]kv.NodeID{{3}, {1, 2, 3}} {
		f, _ := freezing(t, slow...)
		f.run(8 * time.Second)
		f.confirmFreezes(3)
		f.commit()
		if merged := len(f.defaultPartitions()) == 1; merged != (len(slow) == 3) {
			t.Errorf("with slow disks on the nodes %v, merged is %v", slow, merged)
		}
	}
}

// TestMergeWaitsForAThaw checks that no merge is reserved while a half is frozen for an abandoned
// one. The thaw would change its generation, so only the other half would freeze, until the
// deadline.
func TestMergeWaitsForAThaw(t *testing.T) {
	f, _ := freezing(t)
	f.elect()
	id := f.merge("m")
	for range 20 {
		f.run(200 * time.Millisecond)
		f.m.Frozen(1, FreezeReport{Partition: 2, Into: 4, Term: 9})
	}
	if f.m.state.ids.Partition != 5 {
		t.Fatal("the next merge was reserved before the thaw")
	}
	f.until(time.Minute, "the next reservation", func() bool { return f.m.state.merges[5] != nil })
	f.m.Frozen(1, FreezeReport{Partition: 3, Into: 4}) // its leader was still draining until now
	f.wantError(id, kv.Aborted, "partition 3 is still frozen")
}
