package main

import (
	"os"
	"runtime"
	"time"

	"github.com/kvd-db/kvd/internal/pace"
)

const (
	// bulkProcessors is the least GOMAXPROCS during bulk work. A copy of several MiB cannot be
	// preempted by Go, so on a small machine two of them hold all processors for tens of milliseconds.
	// With spare processors, short requests get threads of their own, which the kernel prefers. They
	// are not kept, because with only short requests they cost up to 9% more CPU time.
	bulkProcessors = 4
	// bulkCheckEvery is shorter than the upload of a large commit.
	bulkCheckEvery = 100 * time.Millisecond
)

// needsSpareProcessors reports whether the machine has few CPUs. It is false if the environment sets
// GOMAXPROCS, or if Go has lowered it for a CPU quota, which more threads would only exhaust sooner.
func needsSpareProcessors() bool {
	n := runtime.GOMAXPROCS(0)
	return n < bulkProcessors && n >= runtime.NumCPU() && os.Getenv("GOMAXPROCS") == ""
}

// followBulkWork raises GOMAXPROCS during bulk work until stop is called.
func followBulkWork() (stop func()) {
	if !needsSpareProcessors() {
		return func() {}
	}
	raised := false
	return every(bulkCheckEvery, func() {
		if pace.InBulk() == raised {
			return
		}
		if raised = !raised; raised {
			runtime.GOMAXPROCS(bulkProcessors)
		} else {
			runtime.SetDefaultGOMAXPROCS()
		}
	})
}
