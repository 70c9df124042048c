package host

import (
	"context"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"

	"github.com/kvd-db/kvd/internal/resource/cgroup"
)

const (
	memoryCheckEvery = 5 * time.Second
	// quietAllocMax is how many bytes the process may allocate between two checks and still count
	// as idle. It shrinks with a quota below one CPU, because such a node allocates less even when it
	// is saturated.
	quietAllocMax = 16 << 20
	// quietChecksMin is how many consecutive checks must find the process idle. A pause between two
	// bursts, or a suspension of the process, must not count: the next burst would take a page fault
	// for every page of the heap.
	quietChecksMin = 3
	// busyAllocMin is how many bytes must have been allocated since the last forced collection to
	// justify another.
	busyAllocMin = 128 << 20
)

// StoreWeight returns the measure of the stored data by which the node's memory grows (see
// mvcc.Engine.Weight), or 0 while the node is not running. It never blocks.
func (h *Host) StoreWeight() int64 {
	if r := h.running.Load(); r != nil {
		return r.engine.Weight()
	}
	return 0
}

// idleDetector recognizes the end of a busy period from the total number of bytes allocated.
type idleDetector struct {
	last, collected uint64 // the totals at the last check, and at the last forced collection
	quiet           int
}

// check reports whether memory should be returned now.
func (d *idleDetector) check(allocated uint64, cpus float64) bool {
	d.quiet++
	if float64(allocated-d.last) >= quietAllocMax*min(cpus, 1) {
		d.quiet = 0
	}
	d.last = allocated
	if d.quiet < quietChecksMin || allocated-d.collected <= busyAllocMin {
		return false
	}
	d.collected = allocated
	return true
}

// returnMemory returns memory to the operating system after a busy period. The runtime alone would
// wait two minutes and then still keep twice the live heap. With 10,000 idle partitions, the
// garbage from creating them would make up half of the process's memory.
func returnMemory(ctx context.Context) {
	sample := []runtimemetrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	limits := cgroup.Self()
	var idle idleDetector
	tick := time.NewTicker(memoryCheckEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		runtimemetrics.Read(sample)
		due := idle.check(sample[0].Value.Uint64(), limits.CPUs())
		if due {
			debug.FreeOSMemory()
		}
	}
}
