package core

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func (f *fakeCluster) setReplicas(name string, n int) RequestID {
	return f.admin(&kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: name, Replicas: n}})
}

func (f *fakeCluster) createFive(name string) RequestID {
	return f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: name, Scheme: kv.SchemeHash, Partitions: 4, Replicas: 5}})
}

func (f *fakeCluster) wantTolerance(name string, replicas, failures int, limitedBy string) {
	f.t.Helper()
	want := kv.Tolerance{Keyspace: name, Replicas: replicas, Failures: failures, LimitedBy: limitedBy}
	if all := f.m.status().Tolerances(); !slices.Contains(all, want) {
		f.t.Errorf("the status has %+v, want %+v", all, want)
	}
}

func TestFiveReplicasIncludeDependencies(t *testing.T) {
	f := zoned(t, 3, kv.VersionNewest, zones("aaabbcc")...)
	f.create(kv.KeyspaceRequests, 8)
	for range 2 { // the second round reuses the name
		f.must(f.createFive("k"))
		f.wantTolerance("k", 5, 1, kv.KeyspaceRequests)
		f.split("k", "x")
		f.m = loaded(t, f.opts, f, f.keys)
		f.elect()
		f.run(30 * time.Second)
		f.wantTolerance("k", 5, 2, "")
		f.wantTolerance("default", 3, 1, "")
		f.wantCore(5, "any node, any zone", "")
		f.wantHealthy()
		f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "k"}}))
		f.m.lead.env.propose(&endSealing{Keyspaces: f.m.state.voterTargets().keyspaces, Drained: true})
		f.run(30 * time.Second)
		f.wantTolerance(kv.KeyspaceRequests, 3, 1, "")
		f.wantCore(5, "any node, any zone", "")
	}
}

func TestReplicaCountsThatAreRefused(t *testing.T) {
	for why, f := range map[string]*fakeCluster{
		"need five nodes":    zoned(t, 3, kv.VersionNewest, zones("abcd")...),
		"majority in a zone": zoned(t, 3, kv.VersionNewest, zones("aaabc")...),
		"kvd etcd":           zoned(t, 5, kv.VersionNewest, zones("abcde")...),
	} {
		f.wantError(f.createFive("k"), kv.Invalid, why)
		f.wantError(f.setReplicas("default", 5), kv.Invalid, why)
	}
	f := zoned(t, 3, kv.VersionNewest, zones("aaabb")...)
	f.wantError(f.setReplicas("default", 4), kv.Invalid, "choose 3 or 5")
	f.wantError(f.createFive(kv.KeyspaceRequests), kv.Invalid, "internal")
}

func TestFiveReplicasKeepTheFifthNode(t *testing.T) {
	f := newest(t, 5, Options{})
	f.must(f.createFive("k"))
	f.must(f.setDuty(5, kv.DutyLeaving))
	f.run(20 * time.Second)
	f.wantLeft(5, "--replicas 3")
	f.wantTolerance("k", 5, 2, "")
	f.must(f.setReplicas("k", 3))
	f.until(time.Minute, "the node is removed", func() bool { return f.nodeReport(5).Liveness == kv.NodeRemoved })
}

func TestOnlyRemovalsLowerTheTarget(t *testing.T) {
	f := zoned(t, 3, kv.VersionNewest, zones("abcde")...)
	f.must(f.createFive("k"))
	f.nodes[5].alive = false
	f.run(time.Minute)
	f.wantTolerance("k", 5, 1, "")
	f.must(f.setDuty(5, kv.DutyRemoved))
	f.run(20 * time.Second)
	f.wantTolerance("k", 4, 1, "")
	if u := f.m.status().Unhealthy; len(u) != 1 || !strings.Contains(u[0], "too few nodes") {
		t.Errorf("the problems are %q, want only one about too few nodes", u)
	}
	f.joinAt("zone=e")
	f.run(20 * time.Second)
	f.wantTolerance("k", 5, 2, "")
	f.wantHealthy()
}

func TestReturnToThreeKeepsTheWorkingVoters(t *testing.T) {
	for _, election := range []bool{false, true} {
		t.Run(fmt.Sprint("election=", election), func(t *testing.T) {
			f := newest(t, 5, Options{DeadAfter: 20 * time.Second})
			f.must(f.createFive("k"))
			f.run(5 * time.Second)
			f.nodes[4].alive, f.nodes[5].alive = false, false
			if f.must(f.setReplicas("k", 3)); election {
				f.elect()
			}
			f.run(10 * time.Second)
			f.wantTolerance("k", 3, 0, "")
			f.run(time.Minute)
			f.wantTolerance("k", 3, 0, "core")
		})
	}
}

func TestNewLeaderClaimsNoToleranceForSilentNodes(t *testing.T) {
	f := newest(t, 5, Options{DeadAfter: time.Hour})
	f.must(f.createFive("k"))
	f.run(20 * time.Second)
	f.nodes[4].alive, f.nodes[5].alive = false, false
	f.run(10 * time.Second)
	f.elect()
	f.until(10*time.Second, "the tolerances", func() bool { return f.m.status().Tolerances() != nil })
	f.wantTolerance("k", 5, 0, "")
}
