package main

import (
	"math"
	"os"
	"runtime/debug"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/kv"
)

const (
	// gcPercentDefault suits a small live heap with short-lived garbage.
	gcPercentDefault = 200
	memoryLimit      = "memory-limit"
	// memoryBase is what a node takes beside what settings size: the program, stacks, tables in use, requests on their way.
	memoryBase = 64 << 20
	// programBytes is the part of it that no collector knows of: the program's own pages.
	programBytes = 32 << 20
	// memTablesMax is how many memtables there are at once when the disk is slower than the writers.
	memTablesMax = 4
)

// budgetLeast is set aside for the memory budget before the caches take their shares of a limit, so
// that a small node still has room for large requests. It is at most half of the limit.
const budgetMin = 256 << 20

// memoryShares are the settings that follow a memory limit, each with its share: one in so many.
var memoryShares = map[string]int64{
	"cache-bytes":       4,
	"memtable-bytes":    4 * memTablesMax,
	"entry-cache-bytes": 16,
	"request-bytes-max": 8,
	"log-segment-bytes": 6, // not in memory while a node serves, but a start reads up to three of them at once
}

// requestsLeast has room for the largest commit beside small ones.
const requestBytesMin = kv.CommitBytesMax + 32<<20

// followLimit makes what nobody has set small enough for the memory limit; a large limit makes nothing larger.
func (l *layers) applyMemoryLimit() error {
	if n := cgroupLimit(os.DirFS("/")); n > 0 && l.source[memoryLimit] == "default" {
		if err := l.load(map[string]any{memoryLimit: kv.FormatBytes(n)}, "cgroup"); err != nil {
			return err
		}
	}
	limit, err := kv.ParseBytes(l.merged.String(memoryLimit))
	if err != nil || limit == 0 {
		return nil // build names what is wrong
	}
	limit -= min(budgetMin, limit/2)
	smaller := map[string]any{}
	for key, part := range memoryShares {
		usual, err := kv.ParseBytes(settingOf(key).def)
		if err != nil {
			return err
		}
		free := l.source[key] == "default" || l.merged.String(key) == "0"
		share := max(limit/part>>20, 1) << 20
		if key == "request-bytes-max" {
			share = max(share, requestBytesMin)
		}
		if free && share < usual {
			smaller[key] = kv.FormatBytes(share)
		}
	}
	return l.load(smaller, memoryLimit)
}

// engineBytes is what the engine allocates by itself for blocks and memtables: from the C library, if there is one,
// else in Go's heap. The rest of its cache is in the heap always.
func engineBytes(c *config) int64 {
	s := &c.host.Storage
	return s.CacheBytes*5/8 + memTablesMax*s.MemTableBytes
}

// ownBytes is what a node takes beside that, once its caches are full.
func ownBytes(c *config) int64 {
	return memoryBase + c.host.Storage.CacheBytes*3/8 + c.host.Storage.EntryCacheBytes
}

// budgetBytes is the size of the memory budget: the limit, less the caches and a tenth for garbage. If
// the settings leave too little, it is an eighth of the limit, or enough for the longest value.
// Without a limit it is half of the machine's memory.
func budgetBytes(c *config) int64 {
	const oneValue = 64 << 20
	if c.memoryLimit == 0 {
		return max(machineMemory(os.DirFS("/"))/2, 2*budgetMin)
	}
	return max(c.memoryLimit-c.memoryLimit/10-ownBytes(c)-engineBytes(c), c.memoryLimit/8, oneValue)
}

// gcPercent is the setting of the garbage collector. Blocks and memtables are no work for it, and the room for garbage
// must not grow with them: it is a percentage of what the node itself takes, wherever the engine allocates.
func gcPercent(c *config) int {
	if engineOffHeap {
		return c.gcPercent
	}
	own, engine := float64(ownBytes(c)), float64(engineBytes(c))
	return int(math.Ceil(float64(c.gcPercent) * own / (own + engine)))
}

// tuneMemory sets the collector. The variables of the Go runtime, if set, win. A limit below what the node needs is
// not enforced: the collector would run without end and find nothing.
func tuneMemory(c *config, log hclog.Logger) {
	if os.Getenv("GOGC") == "" && c.gcPercent > 0 {
		debug.SetGCPercent(gcPercent(c))
	}
	if os.Getenv("GOMEMLIMIT") != "" || c.memoryLimit == 0 {
		return
	}
	need := ownBytes(c) + engineBytes(c)
	if c.memoryLimit < need {
		s := &c.host.Storage
		log.Warn("memory-limit is less than the node takes once its caches are full: raise it, or lower the others", memoryLimit, kv.FormatBytes(c.memoryLimit),
			"takes", kv.FormatBytes(need), "cache-bytes", kv.FormatBytes(s.CacheBytes), "memtable-bytes", kv.FormatBytes(s.MemTableBytes), "entry-cache-bytes", kv.FormatBytes(s.EntryCacheBytes))
	}
	heap := max(c.memoryLimit, need) - programBytes
	if engineOffHeap {
		heap -= engineBytes(c)
	}
	debug.SetMemoryLimit(heap)
}
