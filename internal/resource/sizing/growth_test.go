package sizing

import "testing"

func TestSizesGrowWithTheWeightUpToTheirLimits(t *testing.T) {
	heap := Heap{Live: 50 * mib, Scannable: 5 * mib}
	for name, size := range map[string]func(weight, limit int64) int64{
		"memtable": MemTable,
		"blocks":   func(weight, limit int64) int64 { return BlocksInUse(weight, 0, limit) },
		"garbage":  func(weight, limit int64) int64 { return Garbage(weight, heap, limit) },
	} {
		for _, limit := range []int64{2 * mib, 20 * mib, 48 * mib, 64 * mib, 127 * mib, 8 * gib} {
			var last int64
			for weight := int64(0); weight <= WeightLarge; weight += mib {
				got := size(weight, limit)
				if got <= 0 || got < last || got > limit {
					t.Fatalf("%s: %d bytes at a weight of %d, after %d, with a limit of %d", name, got, weight, last, limit)
				}
				last = got
			}
			if last != limit {
				t.Errorf("%s: a large store uses %d of %d bytes", name, last, limit)
			}
		}
	}
}

func TestSmallStoreIsSmallOnAnyMachine(t *testing.T) {
	weight := Weight(135*mib, 130_000)
	for _, memory := range []int64{gib, 8 * gib, 256 * gib} {
		c := Server(memory)
		live := 2*MemTable(weight, c.MemTable) + BlocksInUse(weight, 50*mib, Blocks(c.Engine))
		if all := live + Garbage(weight, Heap{Live: live}, memory); all > 100*mib {
			t.Errorf("with %d GiB, its memtables, blocks and garbage take %d MiB", memory/gib, all/mib)
		}
	}
}

func TestGarbageFollowsTheCostOfCollections(t *testing.T) {
	if got := Garbage(0, Heap{Live: 200 * mib, Scannable: 150 * mib}, gib); got != 300*mib {
		t.Errorf("a heap of pointers may grow by %d MiB, want 300", got/mib)
	}
	collections := 0
	for live := int64(50 * mib); live < gib; collections++ {
		live += Garbage(0, Heap{Live: live}, gib)
	}
	if collections > 15 {
		t.Errorf("a burst of 1 GiB causes %d collections", collections)
	}
}

func TestShortAndLargeValuesEnlargeMemTablesSooner(t *testing.T) {
	size := func(blobBytes int64, short bool) int64 {
		return MemTable(FlushWeight(160*mib, blobBytes, short), 64*mib) / mib
	}
	if medium, short, large := size(0, false), size(0, true), size(160*mib, false); medium != 16 || short != 64 || large != 64 {
		t.Errorf("medium, short and large values get memtables of %d, %d and %d MiB", medium, short, large)
	}
}
