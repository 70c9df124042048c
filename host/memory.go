package host

import (
	"context"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"
)

const (
	memoryCheckEvery = 5 * time.Second
	// quietAllocMax is how many bytes the process may allocate between two checks and still count
	// as idle.
	quietAllocMax = 16 << 20
	// busyAllocMin is how many bytes must have been allocated since the last forced collection to
	// justify another.
	busyAllocMin = 128 << 20
)

// returnMemory returns memory to the operating system after a busy period. The runtime alone would
// wait two minutes and then still keep twice the live heap. With 10,000 idle partitions, the
// garbage from creating them would make up half of the process's memory.
func returnMemory(ctx context.Context) {
	sample := []runtimemetrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	allocated := func() uint64 {
		runtimemetrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	tick := time.NewTicker(memoryCheckEvery)
	defer tick.Stop()
	for last, collected := uint64(0), uint64(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := allocated()
		if now-last < quietAllocMax && now-collected > busyAllocMin {
			debug.FreeOSMemory()
			collected = allocated()
		}
		last = now
	}
}
