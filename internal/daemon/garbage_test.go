package daemon

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/resource/sizing"
)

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

func TestGarbageAllowanceFollowsTheStore(t *testing.T) {
	c, heap := configOn(t, 32<<30), sizing.Heap{Live: 64 << 20, Scannable: 4 << 20}
	if got := gcPercentWith(c, 0, heap); got != 38 {
		t.Errorf("the heap of an empty store may grow by %d%%, want 24 of 64 MiB", got)
	}
	for live := int64(0); live < 4<<30; live += 7<<20 + 1 {
		h, most := sizing.Heap{Live: live}, gcPercentFor(c, live)
		if got := gcPercentWith(c, sizing.WeightLarge, h); got != most {
			t.Fatalf("with a large store, %d bytes may grow by %d%%, want %d%%", live, got, most)
		}
		if got := gcPercentWith(c, 0, h); got > most || got < min(most, 25) {
			t.Fatalf("with an empty store, %d bytes may grow by %d%%, and the limit is %d%%", live, got, most)
		}
	}
	if got := gcPercentWith(configOn(t, 32<<30, "--gc-percent", "200"), 0, heap); got != 200 {
		t.Errorf("with --gc-percent 200, a small heap may grow by %d%%", got)
	}
}

func TestExplicitSizesDoNotGrow(t *testing.T) {
	for args, want := range map[string][3]bool{
		"":                                   {true, true, true},
		"--memory-limit 2GiB":                {true, true, true},
		"--memtable-bytes 0 --cache-bytes 0": {true, true, true},
		"--memtable-bytes 64MiB":             {false, true, true},
		"--cache-bytes 256MiB":               {true, false, true},
		"--gc-percent 200":                   {true, true, false},
	} {
		c := configOn(t, 32<<30, strings.Fields(args)...)
		if got := [3]bool{c.host.Storage.GrowMemTables, c.host.Storage.GrowBlockCache, c.growGarbage}; got != want {
			t.Errorf("with %q, the memtables, blocks and garbage grow: %v, want %v", args, got, want)
		}
	}
}
