package core

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// says checks the status's word on a rollback, and that its sentence or its advice has each text.
func (u *upgrading) says(want kv.Rollback, texts ...string) {
	u.t.Helper()
	s := u.m.status()
	all := s.Upgrade + "\n" + strings.Join(s.Advice, "\n")
	if s.Rollback != want || strings.Contains(all, "nodes can roll back") != (want == kv.RollbackPossible) {
		u.t.Errorf("a rollback is %s, want %s: %s", s.Rollback, want, all)
	}
	for _, text := range texts {
		if !strings.Contains(all, text) {
			u.t.Errorf("the status lacks %q: %s", text, all)
		}
	}
}

func (u *upgrading) install(supported kv.Version, nodes ...kv.NodeID) {
	for _, n := range nodes {
		u.programs[n], u.held[n] = supported, supported < kv.VersionNewest
	}
}

func TestHeldVersion(t *testing.T) {
	const previous = kv.VersionNewest - 1
	u := newUpgrading(t)
	u.install(previous, 1, 2, 3)
	u.live(30 * time.Second)
	u.want(0, previous, "with the hold on all nodes")
	u.says(kv.RollbackPossible, "--cluster-version-max on these nodes: 1 2 3;", "restart each node without")
	if err := u.m.lead.versions.require("features", kv.VersionNewest); err.Kind != kv.Invalid || !strings.Contains(err.Message, "--cluster-version-max") {
		t.Errorf("a feature of the next version is refused with %v", err)
	}

	u.install(kv.VersionNewest, 1, 2)
	u.live(30 * time.Second)
	u.says(kv.RollbackPossible, "these nodes lack --cluster-version-max: 1 2;")
	u.nodes[3].alive = false
	u.live(10 * time.Second)
	u.says(kv.RollbackPossible, "continues without nodes that have been down for 20s")
	u.live(20 * time.Second)
	u.want(2, kv.VersionNewest, "once the only node with the hold is dead")
	u.says(kv.RollbackImpossible)
}

// TestLastNodeDiesAtOnce stops the last node at each moment after its upgrade. No store may be marked
// if it stops during the wait, and the status must be right in any case.
func TestLastNodeDiesAtOnce(t *testing.T) {
	wait, ends := Options{}.withDefaults().SuspectAfter, map[kv.Rollback]int{}
	for runs := 500 * time.Millisecond; runs < 2*wait; runs += 500 * time.Millisecond {
		u := newUpgrading(t)
		u.install(kv.VersionNewest, 1, 2)
		u.live(5 * time.Second)
		u.install(kv.VersionNewest, 3)
		u.live(runs)
		u.nodes[3].alive = false
		u.live(6 * time.Second)
		if runs <= wait {
			u.want(0, kv.VersionFloor, "after the last node has run for "+runs.String())
		}
		want := kv.RollbackPossible
		if len(u.marked) > 0 {
			want = kv.RollbackImpossible
		}
		u.says(want)
		ends[want]++
	}
	if len(ends) != 2 {
		t.Errorf("the runs ended with %v", ends)
	}
}

// TestNewLeaderPromisesNothingForSilentNodes checks that a node that is down, which may have marked
// its store as the previous leader, keeps a rollback uncertain even after it counts as dead.
func TestNewLeaderPromisesNothingForSilentNodes(t *testing.T) {
	u := newUpgrading(t)
	u.install(kv.VersionNewest-1, 1, 2, 3)
	u.live(30 * time.Second)
	u.nodes[3].alive = false
	u.live(30 * time.Second)
	u.says(kv.RollbackPossible)
	u.m.lead.nodes.node(3).versions = nodeVersions{} // as on a new leader
	u.says(kv.RollbackUnknown, "or are removed: 3")
	u.m.ReportVersions(3, VersionReport{Supported: kv.VersionNewest, Marked: kv.VersionNewest})
	u.says(kv.RollbackImpossible, "have marked their stores: 3", "without --cluster-version-max on these nodes: 1 2")
}

// TestOldClientsDelayTheVersion checks that one node's old clients hold the version, but not once a store is
// marked (rule V12).
func TestOldClientsDelayTheVersion(t *testing.T) {
	u := newUpgrading(t)
	awaitClients := func() {
		delete(u.programs, 3)
		for range 40 {
			u.live(500 * time.Millisecond)
			u.m.ReportVersions(3, VersionReport{Supported: kv.VersionSafeDefaults - 1, Marked: u.marked[3]})
			if mark := u.advanced[3].Mark; mark != 0 {
				u.marked[3] = mark
			}
		}
	}
	u.install(kv.VersionNewest, 1, 2)
	awaitClients()
	u.want(0, kv.VersionFloor, "with old clients")
	u.says(kv.RollbackPossible, "takes backups: 3;")
	u.marked[1] = kv.VersionNewest
	awaitClients()
	u.want(3, kv.VersionNewest, "with old clients that came after the first mark")
}
