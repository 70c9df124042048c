package core

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestSecondNodeVotesLast shows rules Z21 and Z22.
func TestSecondNodeVotesLast(t *testing.T) {
	f := newest(t, 1, Options{DeadAfter: 20 * time.Second})
	f.create("k", 6)
	f.parts[4].copying = true
	f.joinNode(2)
	wantNoVote := func(when string) {
		t.Helper()
		if s := f.m.status(); f.m.state.newcomer() != 2 || s.Partitions.UnderReplicated != s.Partitions.Total {
			t.Fatalf("%s, node 2 has a vote, or the status misses that it has none: %q", when, s.Unhealthy)
		}
	}
	f.run(30 * time.Second)
	f.create("meanwhile", 2)
	wantNoVote("during a copy")
	f.nodes[2].alive = false
	f.run(5 * time.Second)
	f.parts[4].copying = false
	f.run(time.Minute)
	f.create("outage", 2)
	wantNoVote("during its outage")

	f.nodes[2].alive = true
	f.run(30 * time.Second)
	f.create("later", 2)
	f.wantReplicasOn(1, 2)
	f.wantHealthy()
	if s := f.m.status(); !slices.Contains(s.Advice, pairAdvice) || len(s.Losses[0].Survived) > 0 {
		t.Errorf("the status has the advice %q, and survives the loss of %q", s.Advice, s.Losses[0].Survived)
	}

	f.joinNode(3)
	for range 200 {
		if f.step(); len(f.m.CoreVoters()) < 2 {
			t.Fatal("the core has returned to one voter")
		}
	}
	f.wantReplicasOn(1, 2, 3)
}

func TestPairShrinksByDecommission(t *testing.T) {
	f := newest(t, 2, Options{})
	f.run(20 * time.Second)
	f.wantReplicasOn(1, 2)
	f.must(f.setDuty(2, kv.DutyLeaving))
	f.run(30 * time.Second)
	f.wantReplicasOn(1)
	f.wantHealthy()
}
