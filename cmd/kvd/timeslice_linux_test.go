package main

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestOnlyTheMonitorIsQuiet checks that exactly one thread loses the right to preempt, and that it
// runs no goroutines, also after a new thread has inherited its policy.
func TestOnlyTheMonitorIsQuiet(t *testing.T) {
	slice, ok := threadSlice()
	if !ok || !needsSpareProcessors() {
		t.Skip("the scheduling of threads is left alone on this machine")
	}
	defer scheduleThreads(slice, false)
	defer followBulkWork()()

	// More goroutines than there are threads occupy every thread that can run one.
	var locked, ended sync.WaitGroup
	release, used := make(chan struct{}), make([]int, 2*len(threadIDs()))
	defer ended.Wait()
	defer close(release)
	locked.Add(len(used))
	for i := range used {
		ended.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			used[i] = unix.Gettid()
			locked.Done()
			<-release
		})
	}
	locked.Wait()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		quiet := slices.DeleteFunc(threadIDs(), func(id int) bool {
			a, err := unix.SchedGetAttr(id, 0)
			return err != nil || a.Policy != unix.SCHED_BATCH
		})
		if len(quiet) == 1 && !slices.Contains(used, quiet[0]) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the threads %v do not preempt, and the threads %v run goroutines", quiet, used)
		}
	}
}
