package core

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// preferring founds a cluster with a node in each of the zones, whose leaders prefer zone a.
func preferring(t *testing.T, letters string) *fakeCluster {
	f := newFakeCluster(t, Options{Self: 1, PreferLeaders: "zone=a"})
	f.found(len(letters), 3, func(i int) string { return zones(letters)[i-1] })
	f.run(4 * time.Second)
	f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "h", Scheme: kv.SchemeHash, Partitions: 6}})
	f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "etcd", Scheme: kv.SchemeRevisioned}})
	f.run(20 * time.Second)
	return f
}

// untilCoreOn runs the cluster until a node leads the core, and returns how long that took.
func (f *fakeCluster) untilCoreOn(n kv.NodeID) time.Duration {
	began := f.now
	for f.parts[kv.SystemPartition].leader != n {
		if f.step(); f.now > began.Add(time.Hour) {
			f.t.Fatalf("node %d never led the core", n)
		}
	}
	return time.Duration(f.now - began)
}

// electCore starts a term in which the machine leads on node n.
func (f *fakeCluster) electCore(n kv.NodeID) {
	f.parts[kv.SystemPartition].leader = n
	f.elect()
}

func TestLeadersMoveToThePreferredZone(t *testing.T) {
	f := preferring(t, "bca")
	f.electCore(1)
	if took := f.untilCoreOn(3); took < time.Minute || took > 70*time.Second {
		t.Errorf("the core's leader moved after %v", took)
	}
	for id, p := range f.parts {
		if p.leader != 3 {
			t.Errorf("node %d leads partition %d", p.leader, id)
		}
	}
}

// A node with another preference, or a region that keeps failing, sends the core's leader back.
func TestHandoversOfTheCoreBackOff(t *testing.T) {
	f := preferring(t, "bca")
	var waits []time.Duration
	for range 6 {
		f.electCore(1)
		waits = append(waits, f.untilCoreOn(3))
	}
	if waits[1] > 70*time.Second || waits[5] < 5*time.Minute {
		t.Errorf("the handovers waited for %v", waits)
	}
	f.electCore(1)
	f.run(10 * time.Second)
	if advice := f.m.status().Advice; !slices.ContainsFunc(advice, func(a string) bool { return strings.Contains(a, "the same --prefer-leaders") }) {
		t.Errorf("the advice is %q", advice)
	}
}

// The next leader of the core would not know of an administrator's move, and would undo it early.
func TestHandoverWaitsForAManualMove(t *testing.T) {
	f := preferring(t, "bca")
	f.electCore(1)
	f.run(50 * time.Second)
	f.m.LeaderMoved(LeaderMoved{Partition: kv.SystemPartition + 1})
	if took := f.untilCoreOn(3); took < time.Minute {
		t.Errorf("the core's leader moved %v after the administrator's move", took)
	}
}

func TestPreferredZoneBecomesTheHome(t *testing.T) {
	for letters, want := range map[string]string{"bbaa": "zone=a", "bbbaa": "zone=a", "bbbaaa": "zone=a", "bbba": "zone=b"} {
		f := preferring(t, letters)
		f.run(3 * time.Minute)
		if fatal, _ := f.weakness(); !slices.Equal(fatal, []string{want}) {
			t.Errorf("zones %s: the cluster depends on %v", letters, fatal)
		}
	}
}

// Five voters need a majority in the larger zone, so all other partitions must keep theirs there.
func TestPreferenceDoesNotWeakenFiveReplicas(t *testing.T) {
	f := zoned(t, 3, kv.VersionFloor, zones("bbbaa")...)
	f.run(time.Minute)
	id := f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "five", Scheme: kv.SchemeHash, Partitions: 2, Replicas: 5}})
	f.run(time.Minute)
	f.must(id)
	f.m.opts.PreferLeaders = "zone=a"
	f.elect()
	f.run(3 * time.Minute)
	if fatal, _ := f.weakness(); !slices.Equal(fatal, []string{"zone=b"}) {
		t.Errorf("the cluster depends on %v", fatal)
	}
}
