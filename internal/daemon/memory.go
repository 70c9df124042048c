package daemon

import (
	"cmp"
	"math"
	"os"
	"runtime/debug"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/internal/transport/origin"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

const (
	// gcPercentDefault suits a small live heap with short-lived garbage.
	gcPercentDefault = 200
	memoryLimit      = "memory-limit"
	// memoryBase is the memory that a node needs in addition to its configurable caches: the
	// executable, stacks, open tables and requests in flight.
	memoryBase = 64 << 20
	// programBytes is the part of memoryBase that the Go runtime does not account for, which is the
	// executable's own pages.
	programBytes = 32 << 20
	// heapPlanMin is the least memory for which GOMEMLIMIT sizes the caches. A node needs that much.
	heapPlanMin = 160 << 20
)

// The sources of settings that are derived from the process's surroundings.
const (
	fromMachine = "machine"
	fromGroup   = "cgroup"
	fromParent  = "parent cgroup"
	fromHeap    = "GOMEMLIMIT"
)

// heapLimit is GOMEMLIMIT as the runtime has parsed it, or math.MaxInt64. It is read before
// tuneMemory can change it.
var heapLimit = debug.SetMemoryLimit(-1)

// requestBytesMin is enough for the largest commit plus some small requests.
const requestBytesMin = kv.CommitBytesMax + 32<<20

// deriveSizes fits the settings that were not set explicitly to the memory limit, which defaults to that of
// the cgroup. Without a limit, it fits them to the machine. GOMEMLIMIT can only shrink the caches. It may
// be called again after further settings have been loaded.
func (l *layers) deriveSizes() {
	own := cgroup.Self()
	if n := own.Memory(); n > 0 && l.source[memoryLimit] == "default" {
		source := fromGroup
		if own.MemoryShared() {
			source = fromParent
		}
		l.load(map[string]string{memoryLimit: kv.FormatBytes(n)}, source)
	}
	l.deriveSizesOn(own.MachineMemory(), heapLimit)
}

// deriveSizesOn is deriveSizes for a given machine memory and GOMEMLIMIT, in bytes. A size that is
// explicitly 0 is derived too.
func (l *layers) deriveSizesOn(machine, heap int64) {
	limit, err := units.ParseBytes(l.values[memoryLimit])
	if err != nil {
		return // an invalid limit is reported later, by layers.build
	}
	memory, source := min(limit, machine), memoryLimit
	if limit == 0 || l.source[memoryLimit] == fromParent { // nothing has promised this memory to the node
		memory, source = sizing.Unlimited(cmp.Or(memory, machine), origin.OnLoopback(l.values["listen"])), fromMachine
	}
	heap = max(heap, heapPlanMin)
	if heap < memory {
		memory, source = heap, fromHeap
	}
	c := sizing.Server(memory)
	sizes := map[string]int64{
		"cache-bytes": c.Engine, "memtable-bytes": c.MemTable,
		"entry-cache-bytes": c.Entries, "log-segment-bytes": c.LogSegment,
	}
	if limit > 0 {
		sizes["request-bytes-max"] = min(max(sizing.Share(limit, 8), requestBytesMin), host.RequestBytesMaxDefault)
	}
	derived := map[string]string{}
	for key, size := range sizes {
		current, err := units.ParseBytes(l.values[key])
		free := !l.explicit(key) || err == nil && current == 0
		if free && size != current {
			derived[key] = kv.FormatBytes(size)
		}
	}
	l.load(derived, source)
}

// explicit reports whether a setting was given, and is neither a default nor derived from the memory.
func (l *layers) explicit(key string) bool {
	return !slices.Contains([]string{"default", memoryLimit, fromMachine, fromHeap}, l.source[key])
}

// allowGrowth lets the sizes that were not set explicitly follow the stored data (rule M8).
func (l *layers) allowGrowth(c *config) {
	c.host.Storage.GrowMemTables = !l.explicit("memtable-bytes")
	c.host.Storage.GrowBlockCache = !l.explicit("cache-bytes")
	c.growGarbage = !l.explicit("gc-percent")
}

// engineBytes returns the memory that the engine allocates for blocks and memtables. It comes from
// the C allocator in cgo builds, and from the Go heap otherwise. The rest of the engine's cache is
// always on the Go heap.
func engineBytes(c *config) int64 {
	s := &c.host.Storage
	return sizing.Blocks(s.CacheBytes) + sizing.MemTablesMax*s.MemTableBytes
}

// ownBytes returns the memory that a node with full caches uses in addition to engineBytes.
func ownBytes(c *config) int64 {
	s := &c.host.Storage
	return memoryBase + s.CacheBytes - sizing.Blocks(s.CacheBytes) + s.EntryCacheBytes
}

// budgetBytes returns the size of the memory budget: the memory limit, minus the caches and a tenth
// for garbage. It is at least an eighth of the limit, and always enough for the largest value.
// Without a limit it is half of the machine's memory, and it takes no more of a parent cgroup's.
func budgetBytes(c *config) int64 {
	const oneValue = 64 << 20
	if c.memoryLimit == 0 {
		return max(cgroup.Self().MachineMemory()/2, 2*sizing.BudgetMin)
	}
	budget := max(c.memoryLimit-c.memoryLimit/10-ownBytes(c)-engineBytes(c), c.memoryLimit/8, oneValue)
	if c.memorySource == fromParent {
		return min(budget, max(c.memoryLimit/2, 2*sizing.BudgetMin))
	}
	return budget
}

// gcPercent returns the value for debug.SetGCPercent. Blocks and memtables cause the collector little
// work, so the allowance for garbage must not grow with them. If they are on the Go heap, the
// percentage is scaled so that it applies to ownBytes only.
func gcPercent(c *config) int {
	if engineOffHeap {
		return c.gcPercent
	}
	own, engine := float64(ownBytes(c)), float64(engineBytes(c))
	return int(math.Ceil(float64(c.gcPercent) * own / (own + engine)))
}

// tuneMemory configures the garbage collector, unless GOGC or GOMEMLIMIT override it. A limit below
// the node's needs is not enforced, because the collector would run continuously and free nothing.
func tuneMemory(c *config, log hclog.Logger) {
	if os.Getenv("GOGC") == "" && c.gcPercent > 0 {
		debug.SetGCPercent(gcPercent(c))
	}
	name, limit, need := memoryLimit, c.memoryLimit, ownBytes(c)+engineBytes(c)
	if heapLimit < collectorLimit(c, 0) {
		name, limit = fromHeap, heapLimit
	}
	if limit > 0 && limit < need {
		s := &c.host.Storage
		log.Warn(name+" is less than the node needs with full caches; raise it, or reduce the cache sizes", name, kv.FormatBytes(limit),
			"takes", kv.FormatBytes(need), "cache-bytes", kv.FormatBytes(s.CacheBytes), "memtable-bytes",
			kv.FormatBytes(s.MemTableBytes), "entry-cache-bytes", kv.FormatBytes(s.EntryCacheBytes))
	}
	limitCollector(c, c.memoryLimit)
}

// collectorLimit returns the part of a memory limit that the Go runtime accounts for, but at least
// what it needs with full caches.
func collectorLimit(c *config, limit int64) int64 {
	heap := max(limit, ownBytes(c)+engineBytes(c)) - programBytes
	if engineOffHeap {
		heap -= engineBytes(c)
	}
	return heap
}

// limitCollector applies a memory limit, or 0 for none, unless GOMEMLIMIT overrides it.
func limitCollector(c *config, limit int64) {
	switch {
	case os.Getenv("GOMEMLIMIT") != "":
	case limit == 0:
		debug.SetMemoryLimit(math.MaxInt64)
	default:
		debug.SetMemoryLimit(collectorLimit(c, limit))
	}
}
