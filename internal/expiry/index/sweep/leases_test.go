package sweep

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestEndedLeasesAreLookedAtTwice: at once, and when no put that had seen the lease can be under way any more.
func TestEndedLeasesAreLookedAtTwice(t *testing.T) {
	var x Shard
	now := kv.Instant(5)
	look := func(after kv.Instant, want ...kv.LeaseID) {
		t.Helper()
		now += after
		due := x.due(now)
		if got := slices.Sorted(maps.Keys(due.leases)); due.all || !slices.Equal(got, want) {
			t.Errorf("%v, all %t; want %v", got, due.all, want)
		}
	}
	const second = kv.Instant(time.Second)
	x.ended.Add(1)
	look(0, 1)
	x.ended.Add(2)
	look(second, 2)
	look(lateWriteMax - 2*second)
	look(second, 1)
	x.ended.Add(2) // its keys could not be removed
	look(0, 2)
	look(second, 2)
	look(lateWriteMax, 2)
	look(lateWriteMax)

	x.ended.Add(3)
	x.ended.Forget()
	for i, want := range []bool{true, false, true, false} {
		if due := x.due(now); due.all != want {
			t.Errorf("look %d after a while in which nobody listened: all %t", i, due.all)
		}
		now += kv.Instant(i) * lateWriteMax
	}
}
