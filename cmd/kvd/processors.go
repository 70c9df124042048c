package main

import (
	"os"
	"runtime"
	"time"

	"github.com/kvd-db/kvd/internal/pace"
)

const (
	// fewProcessors is the largest number of CPUs at which bulk work changes the scheduling.
	fewProcessors = 3
	// bulkProcessors is GOMAXPROCS during bulk work. A copy of several MiB cannot be
	// preempted by Go, so on a small machine two of them hold all processors for tens of milliseconds.
	// With spare processors, short requests get threads of their own, which the kernel prefers. They
	// are not kept, because with only short requests even four cost up to 9% more CPU time.
	bulkProcessors = 8
	// bulkSlice is the kernel's time slice for the node's threads during bulk work. A thread with a
	// shorter slice gets no more CPU time, but preempts others when it wakes. It is not kept, because
	// even a slice of 500 µs costs 5 to 8% of the throughput of short requests.
	bulkSlice = 100 * time.Microsecond
	// bulkCheckEvery is shorter than the upload of a large commit.
	bulkCheckEvery = 100 * time.Millisecond
)

// needsSpareProcessors reports whether the machine has few CPUs. It is false if the environment sets
// GOMAXPROCS, or if Go has lowered it for a CPU quota, which more threads would only exhaust sooner.
func needsSpareProcessors() bool {
	n := runtime.GOMAXPROCS(0)
	return n <= fewProcessors && n >= runtime.NumCPU() && os.Getenv("GOMAXPROCS") == ""
}

// followBulkWork raises GOMAXPROCS and shortens the time slice during bulk work, until stop is called.
//
// At other times it keeps the runtime's monitor thread from preempting. Each sync of the log makes
// that thread poll every 20 µs, which costs a node with busy CPUs up to a tenth of its CPU time. The
// monitor still runs at once if a CPU is idle, and otherwise at the end of a time slice.
func followBulkWork() (stop func()) {
	if !needsSpareProcessors() {
		return func() {}
	}
	usualSlice, adjustable := threadSlice()
	raised, threads := false, 0
	return every(bulkCheckEvery, func() {
		bulk := pace.InBulk()
		started, _ := runtime.ThreadCreateProfile(nil)
		if adjustable && (bulk != raised || started != threads) {
			slice := usualSlice
			if bulk {
				slice = min(slice, bulkSlice)
			}
			scheduleThreads(slice, !bulk)
		}
		switch {
		case bulk && !raised:
			runtime.GOMAXPROCS(bulkProcessors)
		case raised && !bulk:
			runtime.SetDefaultGOMAXPROCS()
		}
		raised, threads = bulk, started
	})
}
