package main

import "testing"

func TestGarbageAllowanceNeverExceedsThatOfFullCaches(t *testing.T) {
	c := &config{gcPercent: gcPercentDefault}
	c.host.Storage.CacheBytes, c.host.Storage.MemTableBytes = 256<<20, 64<<20
	full := ownBytes(c) + engineBytes(c)
	if got := gcPercentFor(c, 8<<20); got != gcPercentDefault {
		t.Errorf("a small heap may grow by %d%%, want %d%%", got, gcPercentDefault)
	}
	if got := gcPercentFor(c, 2*full); got != gcPercent(c) {
		t.Errorf("a large heap may grow by %d%%, want %d%%", got, gcPercent(c))
	}
	for live := int64(0); live <= full; live += 1 << 20 {
		if got, most := live*int64(gcPercentFor(c, live)), full*int64(gcPercent(c)); got > most {
			t.Fatalf("a live heap of %d bytes may have %d bytes of garbage, more than the %d of full caches", live, got/100, most/100)
		}
	}
}
