package recovery

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// A plan with a valid checksum is still refused if applying it would leave keys without a replica.
func TestInfeasiblePlanIsRefused(t *testing.T) {
	for name, change := range map[string]func(*Plan){
		"a missing partition": func(p *Plan) { p.Partitions = p.Partitions[:1] },
		"an unknown action":   func(p *Plan) { p.Partitions[1].Action = "unknown" },
		"a lost node":         func(p *Plan) { p.Partitions[1].Descriptor.Replicas[0].Node = 2 },
		"several replicas":    func(p *Plan) { p.Partitions[1].Descriptor = *onFirstThree(p.Partitions[1].Descriptor.Partition, 1) },
	} {
		p := mustMake(t, newWorld(0).describe(1))
		change(p)
		if _, err := DecodePlan(p.Encode()); kv.KindOf(err) != kv.Corruption {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPlanIsNeededOnlyWithoutAMajority(t *testing.T) {
	w := newWorld(0)
	if one, two := mustMake(t, w.describe(1)).Needed(), mustMake(t, w.describe(1, 2)).Needed(); !one || two {
		t.Errorf("needed with one of three replicas: %t, with two: %t", one, two)
	}
}

// An owner from before the anchor's split does not know the transaction's outcome.
func TestOlderOwnerIsNotReached(t *testing.T) {
	p := mustMake(t, newWorld(0).describe(1))
	p.Core.Version = kv.VersionFloor
	owner := p.Partitions[1].Descriptor.Partition
	for anchor, want := range map[kv.PartitionID]bool{owner: true, owner + 1: false} {
		if got := p.Reaches(Anchor{Partition: anchor, Key: key(0)}); got != want {
			t.Errorf("anchor %d with owner %d: got %t", anchor, owner, got)
		}
	}
}
