package sizing

import "testing"

func TestEveryMachineGetsSizesThatFit(t *testing.T) {
	total := func(c Caches) int64 { return c.Engine + MemTablesMax*c.MemTable + c.Entries }
	var last Caches
	for memory := int64(256 * mib); memory <= 256*gib; memory += memory / 16 {
		c := Server(memory)
		if total(c) > memory/2 || 3*c.LogSegment > memory/2 || c.Engine < memory/9 {
			t.Errorf("%d MiB are divided into %+v", memory/mib, c)
		}
		if c.Engine < last.Engine || c.MemTable < last.MemTable || Blocks(c.Engine) < c.Engine*3/4 {
			t.Errorf("%d MiB give %+v with %d bytes of blocks, and less memory gives %+v", memory/mib, c, Blocks(c.Engine), last)
		}
		if n := total(Server(Unlimited(memory, true))); memory >= 8*gib && 3*n > memory/4 {
			t.Errorf("three nodes on a laptop with %d MiB take %d MiB each", memory/mib, n/mib)
		}
		if n := total(Embedded(memory)); n > memory/4 {
			t.Errorf("an embedded node takes %d of its %d MiB", n/mib, memory/mib)
		}
		last = c
	}
}

// Up to this size, the caches are those of release 0.4.0, and so are the largest requests.
func TestSmallNodesKeepTheirSizes(t *testing.T) {
	c := Server(1280 * mib)
	if c != (Caches{256 * mib, 64 * mib, 64 * mib, 64 * mib}) || Versions(c.Engine) != 64*mib || Blocks(c.Engine) != 192*mib {
		t.Errorf("got %+v, with %d bytes of blocks", c, Blocks(c.Engine))
	}
}

func TestWorkersFollowTheCPUs(t *testing.T) {
	for cpus, want := range map[int]Workers{1: {1, 32, 1, 1, 2}, 2: {1, 32, 1, 1, 2}, 16: {15, 32, 4, 2, 8}, 64: {63, 128, 16, 8, 16}} {
		if got := ForCPUs(cpus); got != want {
			t.Errorf("%d CPUs: got %+v, want %+v", cpus, got, want)
		}
	}
}

func TestOpenFilesFollowTheLimitAndTheCache(t *testing.T) {
	for _, c := range []struct {
		limit int
		cache int64
		want  int
	}{{256, gib, 100}, {1024, gib, 256}, {1 << 20, 32 * mib, 1000}, {65536, 64 * gib, 4096}, {1 << 20, 8 * gib, 65536}} {
		if got := EngineFiles(c.limit, c.cache); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
